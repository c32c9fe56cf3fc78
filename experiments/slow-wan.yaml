# Which algorithm is the most communication-efficient? Eight homogeneous workers on low-bandwidth links.
#
#   testbed run experiments/slow-wan.yaml
#
# Sending the 0.2 MB model takes 0.16 s at 10 Mbit/s and the RTT is 0.1 s, while a step takes 40 ms.

network:
  preset: star
  workers: 8
  links: {bandwidth: 10 Mbit/s, rtt: 100 ms}

workload: {data: fashion-mnist, model: mlp, batch_size: 32, lr: 0.1}

compute:
  step: 40 ms
  jitter: {lognormal: 0.1}

algorithms:
  - ssgd
  - allreduce
  - fedavg: {local_steps: 10}
  - esync: {query: pipelined}
  - nbsync
  - asgd
  - ssp
  - fedasync: {local_steps: 10}
  - adpsgd
  - prague
  - netmax: {period: 20}

seeds: 1..3

horizon: {time: 120 s, evaluate_every: 2 s, target: 80 %}
