# With unequal workers behind slow links, does NBSync gain on its paper's baselines by computing during transfers?
#
#   testbed run experiments/nbsync.yaml
#
# overlap.png in the results shows NBSync's workers beside FedAvg's.

name: nbsync-overlap

network: {preset: star, workers: 8, links: {bandwidth: 2 Mbit/s, rtt: 30 ms}, tcp: {slow_start_after_idle: false}}
workload: {data: fashion-mnist-small, model: mlp, batch_size: 64, lr: 0.1, partition: {dirichlet: 0.5}}
compute: {step: 40 ms, slowdown: [1, 1, 1, 2, 2, 3, 4, 5], jitter: {lognormal: 0.1}}

fair: false    # as this study ran: each algorithm follows its paper
# The best of 12 trials each, on validation data and other seeds: experiments/protocol/nbsync-tuning.yaml
algorithms:
  - nbsync: {lr: 0.224, sgd_momentum: 0.5, tuned: true}
  - fedavg: {lr: 0.224, sgd_momentum: 0.5, local_steps: 11, tuned: true}
  - fedasync: {lr: 0.224, sgd_momentum: 0.5, local_steps: 11, alpha: 0.316, proximal: 0.01, tuned: true}
  - esync: {lr: 0.392, sgd_momentum: 0.5, server_lr: 1.54, tuned: true}
  - ssgd: {lr: 0.138, sgd_momentum: 0.9, tuned: true}

seeds: 1..6
horizon:
  {time: 120 s, evaluate_every: 1 s, evaluation: adaptive, target: 81%, sustain: 3, score: average, until_target: true}
engine: virtual
