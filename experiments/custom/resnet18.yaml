# Which of NBSync, NetMax, FedAvg, AD-PSGD and SSGD trains ResNet-18 to 90% on CIFAR-10 first?
#
#   testbed data get cifar10
#
# Without a GPU, each algorithm takes days. Read docs/transfer.md#resnet-18 first, which starts with a short trial.

network: aws4-measured    # eight workers in four regions, links of 344 to 1,050 Mbit/s

workload:
  data: ./augmented_cifar.py:load    # CIFAR-10 with random crops and flips
  model: resnet18-bn                 # sent at its true size, 45 MB
  batch_size: 128                    # per worker
  lr: 0.1                            # for algorithms that do not set their own
  momentum: 0.9
  weight_decay: 0.0005
  lr_drops: {32 epochs: 0.1, 48 epochs: 0.1}    # after half and three quarters of the run

compute:
  step: 300 ms    # the time per mini-batch of the emulated workers, not of this machine
  slowdown: [1, 2, 3, 1, 1, 3, 2, 1]

# torch: {device: cuda}    # computes the gradients on this machine's GPUs

# Tuned for this network and these step times, but with ResNet-8 on images of 8 x 8 pixels
algorithms:
  - nbsync: {lr: 0.4, sgd_momentum: 0.5}
  - netmax: {lr: 0.7, consensus_fraction: 0.025, period: 10, graph: bipartite}
  - fedavg: {lr: 0.6, local_steps: 5}
  - adpsgd: {lr: 0.14, graph: bipartite}
  - ssgd: {lr: 0.378}

horizon:
  epochs: 64              # passes over the training set, by all workers together
  target: 90%
  evaluation: adaptive    # the whole test set only near the target
