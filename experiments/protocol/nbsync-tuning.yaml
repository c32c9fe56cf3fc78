# Which settings are best for each algorithm of nbsync.yaml, with 12 trials each?
#
#   testbed run experiments/protocol/nbsync-tuning.yaml
#   cp results/nbsync-tuning/trials.csv experiments/nbsync-tuning.csv

network: {preset: star, workers: 8, links: {bandwidth: 2 Mbit/s, rtt: 30 ms}, tcp: {slow_start_after_idle: false}}
workload: {data: fashion-mnist-small, model: mlp, batch_size: 64, lr: 0.1, partition: {dirichlet: 0.5}}
compute: {step: 40 ms, slowdown: [1, 1, 1, 2, 2, 3, 4, 5], jitter: {lognormal: 0.1}}

fair: false    # as this study ran: each algorithm follows its paper
algorithms: [nbsync, fedavg, fedasync, esync, ssgd]

tune:
  trials: 12
  effective_lr: {min: 0.1, max: 2}
  target: 82.5%    # the validation data is easier than the test set
  space:
    fedavg: {local_steps: {min: 2, max: 64}}
    fedasync: {local_steps: {min: 2, max: 64}}

seeds: [1002]
horizon:
  {time: 120 s, evaluate_every: 1 s, evaluation: adaptive, target: 81%, sustain: 3, score: average, until_target: true}
engine: sim
