# Which of NBSync, NetMax, FedAvg, AD-PSGD and SSGD trains an MLP to 84% first with heterogeneous workers
# and slow, changing links?
#
#   testbed run experiments/default.yaml

network:
  use: aws4    # topologies/aws4.yaml: eight workers in four regions, links of 1.7 to 5.3 Mbit/s
  events: [{every: 60 s, slowdown: [2, 5]}]    # one link at a time is slower

workers: {container: installed}    # a container for each worker; needs no daemon, root or image

workload:
  data: fashion-mnist
  model: mlp                     # sent at its true size, 0.2 MB
  batch_size: 128
  lr: 0.1                        # for algorithms that do not set their own
  partition: {dirichlet: 0.5}    # non-IID labels

compute:
  step: 300 ms
  slowdown: [1, 2, 3, 1, 1, 3, 2, 1]
  jitter: {lognormal: 0.1}

# The best of 12 trials each, on validation data and other seeds: experiments/protocol/default-tuning.yaml
algorithms:
  - nbsync: {lr: 0.175, sgd_momentum: 0, tuned: true}
  - netmax: {lr: 0.065, sgd_momentum: 0.9, period: 7.44, graph: bipartite, tuned: true}
  - fedavg: {lr: 0.154, sgd_momentum: 0.5, local_steps: 7, tuned: true}
  - adpsgd: {lr: 0.0784, sgd_momentum: 0.9, graph: bipartite, tuned: true}
  - ssgd: {lr: 0.138, sgd_momentum: 0.9, tuned: true}
  - local: {lr: 0.1, sgd_momentum: 0, max_seeds: 1}    # the control: no communication

seeds: 1..6

horizon:
  time: 900 s
  evaluate_every: 10 s
  evaluation: adaptive    # the whole test set only near the target
  target: 84%
  sustain: 3              # consecutive evaluations that must meet the target
  score: average          # the accuracy of the average of the workers' models, for every algorithm
  until_target: true

engine: virtual
