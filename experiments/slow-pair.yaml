# The setup of the NetMax paper: eight peers in a full mesh. Every five minutes, a new one of the 28 links becomes up to
# 100 times slower. A pull takes about twice as long as a step.
#
#   testbed run experiments/slow-pair.yaml
#
# slow-link.yaml is harder, because all traffic of the affected worker crosses the slow link.

network:
  preset: mesh
  workers: 8
  link: {bandwidth: 2 Mbit/s, rtt: 4 ms}
  events:
    - {every: 5 min, slowdown: [2, 100]}

workload: {data: fashion-mnist, model: mlp, batch_size: 32, lr: 0.1}

compute:
  step: 500 ms
  jitter: {lognormal: 0.1}

algorithms:
  - allreduce
  - adpsgd
  - prague
  - netmax: {period: 20}
  - {use: netmax, label: netmax-prune, period: 20, prune: true}    # an extension by this project

seeds: 1..3

horizon: {time: 20 min, evaluate_every: 10 s, target: 80 %}
