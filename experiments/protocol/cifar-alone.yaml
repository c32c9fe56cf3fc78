# How soon would one of the fastest workers of custom/cifar.yaml reach 75% alone, if it had all the images?
#
#   testbed run experiments/protocol/cifar-alone.yaml
#
# Eight epochs take it about as long as 24 take AD-PSGD. The settings are not tuned.

network: {preset: star, workers: 1, links: {bandwidth: 1 Gbit/s, rtt: 1 ms}}    # carries no traffic

workload:
  data: ../custom/augmented_cifar.py:load
  model: ../custom/resnet8.py:build
  batch_size: 128
  lr: 0.1
  momentum: 0.9
  weight_decay: 0.0005
  lr_drops: {4 epochs: 0.1, 6 epochs: 0.1}

compute: {step: 300 ms}
fair: false    # as this study ran: each algorithm follows its paper
algorithms: [local]
horizon: {epochs: 8, evaluate_every: 40 s, target: 75%, sustain: 3}
engine: sim
