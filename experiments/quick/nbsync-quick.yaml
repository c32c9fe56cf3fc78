# Quick version of ../paper/nbsync.yaml (1 to 2 min): one cell, fewer seeds and learning rates, and the sim engine.
#
#   testbed run experiments/quick/nbsync-quick.yaml

network:
  preset: star
  workers: 8
  links: {bandwidth: 155 Mbit/s, rtt: 30 ms}

workload:
  data: fashion-mnist
  model: mlp
  batch_size: 32
  lr: 0.1
  payload: resnet18       # 44.7 MB: one way takes 2.3 s
  scale: 1/70

compute:
  step: 200 ms
  slowdown: [1, 1, 1, 2, 2, 3, 4, 5]
  jitter: {lognormal: 0.1}

algorithms:
  - nbsync
  - ssgd
  - fedavg: {local_steps: 10}
  - fedasync: {local_steps: 10}
  - esync: {query: pipelined}

tune: {lr: [0.1, 0.2], seeds: [1001]}

seeds: 1..3

horizon: {time: 300 s, evaluate_every: 2 s, target: 80 %, until_target: true}

engine: sim
