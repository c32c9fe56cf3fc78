# Heterogeneous workers on low-bandwidth links, the regime that NBSync was designed for.
#
#   testbed run experiments/nbsync-regime.yaml

network:
  preset: star
  workers: 8
  links: {bandwidth: 10 Mbit/s, rtt: 100 ms}

workload: {data: fashion-mnist, model: mlp, batch_size: 32, lr: 0.1}

compute:
  step: 40 ms
  slowdown: [1, 1, 1, 2, 2, 4, 7, 10]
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
