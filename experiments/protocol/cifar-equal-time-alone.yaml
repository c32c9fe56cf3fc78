# How well would one of the fastest workers of custom/cifar-equal-time.yaml train alone, if it had all the images?
#
#   testbed run experiments/protocol/cifar-equal-time-alone.yaml
#
# Only the learning rate is tuned. README.md lists the rates that were tried.

network: {preset: star, workers: 1, links: {bandwidth: 1 Gbit/s, rtt: 1 ms}}    # carries no traffic

workers: {container: installed}

workload:
  data: ../custom/augmented_cifar.py:load
  model: ../custom/resnet8.py:build
  batch_size: 128
  lr: 0.3
  momentum: 0.9
  weight_decay: 0.0005
  lr_cosine: 4000 steps    # 1,200 s

compute: {step: 300 ms}

fair: false    # as this study ran: each algorithm follows its paper
algorithms:
  - local: {label: one-worker-untuned}

seeds: 1..3

horizon: {time: 1200 s, evaluate_every: 20 s, target: 75%, sustain: 3}

engine: virtual
