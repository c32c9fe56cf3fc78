# Do the five core algorithms finish in the same order with a CNN and a learning rate schedule as with the small MLP?
#
#   testbed run experiments/protocol/transfer.yaml
#
# Both tasks have the same images, partition, batch size, step times and message size, which is that of the CNN.

network: {use: aws4}

workload:
  {data: fashion-mnist-small, model: mlp, batch_size: 32, lr: 0.1, partition: {dirichlet: 1}, payload: 124 kB}

compute: {step: 600 ms, jitter: {lognormal: 0.1}, aggregation: 5 GB/s}

matrix:
  network:
    four regions:
      network: {use: aws4, events: [{every: 60 s, slowdown: [2, 5]}]}
      compute.slowdown: [1, 2, 3, 1, 1, 3, 2, 1]
    moving slow link:
      network:
        preset: mesh
        workers: 8
        link: {bandwidth: 1 Mbit/s, rtt: 10 ms}
        lan: {bandwidth: 4 Mbit/s}
        events: [{every: 60 s, slowdown: [2, 100]}]
      compute.step: 1.2 s
  task:
    MLP: {workload.model: mlp}
    CNN:
      workload.data: ./images.py:load
      workload.model: lenet
      workload.lr_warm_up: 12000                       # one epoch
      workload.lr_drops: {120000: 0.3, 240000: 0.3}    # after 10 and 20 epochs
      horizon.evaluate_every: 25 s
      horizon.samples: 480000
      horizon.target: 84.5%
      tune.target: 85%

algorithms:
  - nbsync
  - netmax: {graph: bipartite}
  - fedavg
  - adpsgd: {graph: bipartite}
  - ssgd
  - local: {lr: 0.1, sgd_momentum: 0.5}

tune:
  trials: 12
  effective_lr: {min: 0.1, max: 1.5}
  validation: 20%
  target: 84%
  space: {fedavg: {local_steps: {min: 2, max: 64}}, netmax: {period: {min: 5, max: 120}}}

seeds: 1..5

horizon:
  time: 3 h
  samples: 720000
  evaluate_every: 8 s
  evaluation: adaptive
  target: 82.5%
  sustain: 3
  score: average
  until_target: true

engine: sim
