# How soon does one worker of break-even.yaml reach 85%, 86% and 87%, if it has all the data?
#
#   testbed run experiments/break-even/break-even-alone.yaml
#
# The worker sends nothing. The file names a network only so that it pools the same eight shards.

network: {use: aws4}
workload: {data: fashion-mnist, model: mlp, batch_size: 16, lr: 0.05, partition: {dirichlet: 0.5}}
compute: {step: 300 ms, jitter: {lognormal: 0.1}}    # for 16 images; other batches take proportionally long

matrix:
  optimiser:
    SGD: {workload.optimiser: sgd, tune.effective_lr: {min: 0.02, max: 0.6}}
    Nesterov:
      workload.optimiser: nesterov
      workload.momentum: 0.9
      workload.lr: 0.01
      tune.momentum: [0.9]
      tune.effective_lr: {min: 0.02, max: 0.6}
    Adam: {workload.optimiser: adam, workload.lr: 0.001, tune.lr: {min: 0.0003, max: 0.01}}
    Muon:
      workload.optimiser: muon
      workload.lr: 0.02
      tune.lr: {min: 0.003, max: 0.1}
      tune.space.*.optimiser_options.adamw_lr: {min: 0.0003, max: 0.01}
      tune.space.latest.batch_size: {min: 8, max: 256}
      tune.space.averaged.batch_size: {min: 8, max: 256}

algorithms:
  - centralised: {label: latest}
  - centralised: {label: averaged, average: true}

tune:
  trials: 20
  target: 87%
  space:
    latest: {batch_size: {min: 8, max: 128}}
    averaged: {batch_size: {min: 8, max: 128}}

seeds: 21..30
horizon: {time: 3600 s, evaluate_every: 20 s, target: 87%, sustain: 3, score: average, until_target: true}
engine: sim
