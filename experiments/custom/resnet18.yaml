# Which of NBSync, NetMax, FedAvg, AD-PSGD and SSGD trains ResNet-18 to 90% on CIFAR-10 first?
#
#   testbed data get cifar10
#
# Without a GPU, each algorithm takes days. Read docs/resnet18.md first, which starts with a short trial.

network: {preset: mesh, workers: 8, link: {bandwidth: 1 Gbit/s, rtt: 20 ms}}

workload:
  data: ./augmented_cifar.py:load    # CIFAR-10 with random crops and flips
  model: resnet18-bn                 # sent at its true size, 45 MB
  batch_size: 128                    # per worker
  lr: 0.1
  momentum: 0.9
  weight_decay: 0.0005
  lr_drops: {32 epochs: 0.1, 48 epochs: 0.1}    # after half and three quarters of the run

compute:
  step: 100 ms    # the time per mini-batch of the emulated workers, not of this machine
  slowdown: [1, 2, 3, 1, 1, 3, 2, 1]

# torch: {device: cuda}    # computes the gradients on this machine's GPUs

fair: true    # the same score, weighting of workers and gossip graph for all algorithms
algorithms:   # not tuned
  - nbsync
  - netmax
  - fedavg: {local_steps: 20}
  - adpsgd: {graph: bipartite}
  - ssgd

horizon:
  epochs: 64              # passes over the training set, by all workers together
  target: 90%
  evaluation: adaptive    # the whole test set only near the target
