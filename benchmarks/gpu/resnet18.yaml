# The template `resnet18` for one epoch. Its rates are lower, because the images are random.
network: aws4-measured
workload:
  data: ./tasks.py:load_augmented
  model: resnet18-bn
  batch_size: 128
  lr: 0.01
  momentum: 0.9
  weight_decay: 0.0005
  lr_drops: {0.5 epochs: 0.1}
compute: {step: 300 ms, slowdown: [1, 2, 3, 1, 1, 3, 2, 1]}
algorithms:
  - nbsync
  - netmax: {consensus_fraction: 0.025, period: 10, graph: bipartite}
  - fedavg: {local_steps: 5}
  - adpsgd: {graph: bipartite}
  - ssgd
horizon: {epochs: 1}
torch: {device: cuda}
engine: sim
