# Do four more trials each improve on the winners of cifar-tuning.yaml?
#
#   testbed run experiments/protocol/cifar-refining.yaml
#
# That search left FedAvg and NetMax at the edges of their ranges. These trials have its task and its first seed.
# One replaces a winner if it reaches the target sooner or, if both miss it, ends at a higher accuracy.

network: aws4-measured

workload:
  data: ./thumbnails.py:load    # has no test images
  model: ../custom/resnet8.py:build
  payload: resnet18
  batch_size: 128
  lr: 0.1
  weight_decay: 0.0005
  weighting: equal
  lr_drops: {6 epochs: 0.1, 9 epochs: 0.1}

compute: {step: 300 ms, slowdown: [1, 2, 3, 1, 1, 3, 2, 1]}

fair: false    # as this study ran: the workers of a server download the initial model
algorithms:
  - ssgd: {label: ssgd-1, lr: 0.27, sgd_momentum: 0.9}
  - ssgd: {label: ssgd-2, lr: 0.55, sgd_momentum: 0.9}
  - ssgd: {label: ssgd-3, lr: 0.8, sgd_momentum: 0.9}
  - ssgd: {label: ssgd-4, lr: 1, sgd_momentum: 0.7}
  - fedavg: {label: fedavg-1, lr: 0.6, sgd_momentum: 0.9, local_steps: 5}
  - fedavg: {label: fedavg-2, lr: 0.3, sgd_momentum: 0.9, local_steps: 10}
  - fedavg: {label: fedavg-3, lr: 0.6, sgd_momentum: 0.9, local_steps: 10}
  - fedavg: {label: fedavg-4, lr: 0.4, sgd_momentum: 0.9, local_steps: 20}
  - nbsync: {label: nbsync-1, lr: 0.45, sgd_momentum: 0}
  - nbsync: {label: nbsync-2, lr: 0.9, sgd_momentum: 0}
  - nbsync: {label: nbsync-3, lr: 0.2, sgd_momentum: 0.5}
  - nbsync: {label: nbsync-4, lr: 0.4, sgd_momentum: 0.5}
  - adpsgd: {label: adpsgd-1, lr: 0.14, sgd_momentum: 0.9, graph: bipartite}
  - adpsgd: {label: adpsgd-2, lr: 0.27, sgd_momentum: 0.9, graph: bipartite}
  - adpsgd: {label: adpsgd-3, lr: 0.1, sgd_momentum: 0.95, graph: bipartite}
  - adpsgd: {label: adpsgd-4, lr: 0.6, sgd_momentum: 0.7, graph: bipartite}
  - netmax: {label: netmax-1, lr: 0.22, sgd_momentum: 0.9, consensus_fraction: 0.025, graph: bipartite, period: 10}
  - netmax: {label: netmax-2, lr: 0.32, sgd_momentum: 0.9, consensus_fraction: 0.01, graph: bipartite, period: 10}
  - netmax: {label: netmax-3, lr: 0.32, sgd_momentum: 0.9, consensus_fraction: 0.05, graph: bipartite, period: 10}
  - netmax: {label: netmax-4, lr: 0.7, sgd_momentum: 0.9, consensus_fraction: 0.025, graph: bipartite, period: 10}
  - nbsync: {label: nbsync-extended-1, lr: 0.6, sgd_momentum: 0, server_lr: 0.5}
  - nbsync: {label: nbsync-extended-2, lr: 1.2, sgd_momentum: 0, server_lr: 0.5}
  - nbsync: {label: nbsync-extended-3, lr: 0.1, sgd_momentum: 0.9, server_lr: 0.5}
  - nbsync: {label: nbsync-extended-4, lr: 0.25, sgd_momentum: 0.9, server_lr: 0.5}

seeds: [1001]
horizon: {epochs: 12, target: 52%, sustain: 3, score: average, evaluation: adaptive, until_target: true}
engine: sim
