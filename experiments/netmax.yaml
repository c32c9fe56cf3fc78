# With equal workers and one link that stays slow, does NetMax gain on its paper's baselines by avoiding that link?
#
#   testbed run experiments/netmax.yaml
#
# slow_link.png in the results shows NetMax's probabilities. The slow link is also in the ring of all-reduce.

name: netmax-slow-link

network:
  preset: mesh
  workers: 8
  link: {bandwidth: 6 Mbit/s, rtt: 2 ms}
  events: [{at: 2 s, between: [site1, site2], slowdown: 20}]
  tcp: {slow_start_after_idle: false}
workload: {data: fashion-mnist-small, model: mlp, batch_size: 64, lr: 0.1, partition: {dirichlet: 0.5}}
compute: {step: 40 ms, jitter: {lognormal: 0.1}}

# The best of 12 trials each, on validation data and other seeds: experiments/protocol/netmax-tuning.yaml
algorithms:
  - netmax: {lr: 0.065, sgd_momentum: 0.9, period: 1.33, tuned: true}
  - adpsgd: {lr: 0.0784, sgd_momentum: 0.9, graph: complete, tuned: true}
  - prague: {lr: 0.325, sgd_momentum: 0.5, size: 2, lag: 11, tuned: true}
  - allreduce: {lr: 0.166, sgd_momentum: 0.9, chunks: 1, tuned: true}

seeds: 1..6
horizon:
  {time: 120 s, evaluate_every: 1 s, evaluation: adaptive, target: 81%, sustain: 3, score: average, until_target: true}
engine: virtual
