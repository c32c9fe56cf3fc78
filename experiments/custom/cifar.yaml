# Which of NBSync, NetMax, FedAvg, AD-PSGD and SSGD trains ResNet-8 to 75% on CIFAR-10 first?
#
#   testbed data get cifar10
#
# The runs take a night on two cores. The repository's experiments/protocol/README.md has our results.

network: aws4-measured    # eight workers in four regions, links of 344 to 1,050 Mbit/s

workers: {container: installed}

workload:
  data: ./augmented_cifar.py:load    # all 50,000 images, with random crops and flips
  model: ./resnet8.py:build
  payload: resnet18                  # sent as 45 MB
  batch_size: 128                    # per worker
  lr: 0.1
  momentum: 0.9
  weight_decay: 0.0005
  weighting: equal
  lr_drops: {12 epochs: 0.1, 18 epochs: 0.1}

compute: {step: 300 ms, slowdown: [1, 2, 3, 1, 1, 3, 2, 1]}

fair: false    # as this study ran: the workers of a server download the initial model

# The best of 16 trials each, on smaller images and without the test set: see experiments/protocol/README.md
algorithms:
  - nbsync: {lr: 0.4, sgd_momentum: 0.5, tuned: true}
  - netmax: {lr: 0.7, sgd_momentum: 0.9, consensus_fraction: 0.025, period: 10, graph: bipartite, tuned: true}
  - fedavg: {lr: 0.6, sgd_momentum: 0.9, local_steps: 5, tuned: true}
  - adpsgd: {lr: 0.14, sgd_momentum: 0.9, graph: bipartite, tuned: true}
  - ssgd: {lr: 0.378, sgd_momentum: 0.9, tuned: true}
  # NBSync with our extension server_lr: the best of four trials
  - nbsync: {label: nbsync-extended, server_lr: 0.5, lr: 0.25, sgd_momentum: 0.9, tuned: true, max_seeds: 1}
  - local: {max_seeds: 1}    # the control: no communication

seeds: 1..3

horizon: {epochs: 24, evaluate_every: 20 s, target: 75%, sustain: 3, score: average}

engine: virtual
