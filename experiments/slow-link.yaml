# Eight homogeneous workers on a star. Every five minutes, a new random link becomes up to 100 times slower.
#
#   testbed run experiments/slow-link.yaml
#
# The seed determines the slowdown schedule, which is the same for every algorithm.

network:
  preset: star
  workers: 8
  links: {bandwidth: 5 Mbit/s, rtt: 4 ms}
  events:
    - {every: 5 min, slowdown: [2, 100]}

workload: {data: fashion-mnist, model: mlp, batch_size: 32, lr: 0.1}

compute:
  step: 2 s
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

horizon: {time: 45 min, evaluate_every: 20 s, target: 80 %}
