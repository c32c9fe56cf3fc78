# Quick version of ../paper/netmax.yaml (1 to 2 min): one cell, fewer seeds and learning rates, and the sim engine.
#
#   testbed run experiments/quick/netmax-quick.yaml

network:
  preset: mesh
  workers: 8
  link: {bandwidth: 1 Gbit/s, rtt: 1 ms}
  events:
    - {every: 1 min, slowdown: [2, 100]}

workload:
  data: fashion-mnist
  model: softmax
  batch_size: 32
  lr: 0.02
  payload: resnet18
  scale: 1/1000

compute:
  step: 200 ms
  jitter: {lognormal: 0.1}

algorithms:
  - netmax: {period: 10}
  - prague
  - allreduce: {chunks: 1}
  - adpsgd: {graph: exponential}

tune: {lr: [0.05, 0.1], seeds: [1001]}

seeds: 1..3

horizon: {time: 4 min, evaluate_every: 5 s, target: 80 %, until_target: true}

engine: sim
