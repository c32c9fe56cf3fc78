# Which algorithm trains ResNet-8 best on CIFAR-10 in 20 minutes?
#
#   testbed data get cifar10
#
# Each seed takes hours on two cores. The manual's page "CIFAR-10" has our results.

network: aws4-measured    # eight workers in four regions, links of 344 to 1,050 Mbit/s

workers: {container: installed}

workload:
  data: ./augmented_cifar.py:load    # all 50,000 images, with random crops and flips
  model: ./resnet8.py:build
  payload: resnet18                  # sent as 45 MB
  batch_size: 128                    # per worker
  lr: 0.1
  weight_decay: 0.0005
  weighting: equal

compute: {step: 300 ms, slowdown: [1, 2, 3, 1, 1, 3, 2, 1]}

fair: false    # as this study ran: the workers of a server download the initial model

# Each lr_cosine is about what the algorithm processes in 1,200 s. Measure it again for another network or other workers.
# The learning rates were selected on this experiment. The other settings are those of the template `cifar`, and were
# tuned on small images. All-reduce has those of SSGD.
algorithms:
  - nbsync: {lr_cosine: 58 epochs, lr: 1.2, sgd_momentum: 0.5, tuned: true}
  - netmax:
      {lr_cosine: 45 epochs, lr: 0.7, sgd_momentum: 0.9, consensus_fraction: 0.025, period: 10, graph: bipartite, tuned: true}
  - fedavg: {lr_cosine: 17.9 epochs, lr: 0.6, sgd_momentum: 0.9, local_steps: 5, tuned: true}
  - adpsgd: {lr_cosine: 36 epochs, lr: 0.7, sgd_momentum: 0.9, graph: bipartite, tuned: true}
  - ssgd: {lr_cosine: 5.4 epochs, lr: 0.378, sgd_momentum: 0.9, tuned: true}
  - allreduce: {lr_cosine: 10.4 epochs, lr: 0.378, sgd_momentum: 0.9, tuned: true}

seeds: 1..3

horizon: {time: 1200 s, evaluate_every: 20 s, target: 75%, sustain: 3, score: average}

engine: virtual
