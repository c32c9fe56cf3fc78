# Does the atlas's convex task need communication? The control `local` trains on it without sending anything.
#
#   testbed run experiments/paper/atlas-control.yaml
#
# Its times depend on neither the links nor the engine, so two sets of workers cover all networks with eight workers. The
# learning rate is the middle one of the atlas's three, and the horizon exceeds the time of its slowest winner.

network: {preset: star, workers: 8, links: {bandwidth: 10 Gbit/s, rtt: 1 ms}}

workload: {data: fashion-mnist, model: softmax, batch_size: 32, lr: 0.2}

compute: {step: 200 ms, jitter: {lognormal: 0.1}}

matrix:
  compute.slowdown: {homogeneous: 1, heterogeneous: [1, 1, 1, 2, 2, 3, 4, 5]}

algorithms: [local]

seeds: 1..3

horizon: {time: 140 s, evaluate_every: 2 s, target: 82 %, until_target: true}

engine: sim
