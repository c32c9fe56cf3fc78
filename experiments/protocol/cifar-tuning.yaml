# Which settings are best for each algorithm of custom/cifar.yaml, with 12 trials each?
#
#   testbed run experiments/protocol/cifar-tuning.yaml
#   cp results/cifar-tuning/trials.csv experiments/protocol/cifar-tuning.csv
#
# The model, network and workers are those of custom/cifar.yaml. The images and the schedule are smaller.

network: aws4-measured

workload:
  data: ./thumbnails.py:load    # has no test images
  model: ../custom/resnet8.py:build
  payload: resnet18
  batch_size: 128
  lr: 0.1
  momentum: 0.9
  weight_decay: 0.0005
  weighting: equal
  lr_drops: {6 epochs: 0.1, 9 epochs: 0.1}

compute: {step: 300 ms, slowdown: [1, 2, 3, 1, 1, 3, 2, 1]}

fair: false    # as this study ran: the workers of a server download the initial model
algorithms:
  - nbsync
  - netmax: {graph: bipartite, period: 10}    # the links never change, so the period matters little
  - fedavg
  - adpsgd: {graph: bipartite}
  - ssgd

tune:
  trials: 12
  effective_lr: {min: 0.15, max: 6}
  momentum: [0, 0.9]
  space: {fedavg: {local_steps: {min: 2, max: 64}}}

horizon: {epochs: 12, target: 52%, sustain: 3, score: average, evaluation: adaptive}
engine: sim
