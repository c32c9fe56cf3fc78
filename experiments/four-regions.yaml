# Which of NBSync, NetMax, FedAvg, AD-PSGD and SSGD reaches 75% first with heterogeneous links and workers and non-IID
# data?
#
#   testbed run experiments/four-regions.yaml

network: four-regions    # topologies/four-regions.yaml: eight workers, links of 1 to 100 Mbit/s

workers: {container: installed}    # a container for each worker; needs no daemon, root or image

workload:
  data: fashion-mnist
  model: softmax
  batch_size: 32
  lr: 0.02                   # for algorithms that do not set their own
  partition: {classes: 4}    # each worker holds four of the ten classes
  payload: 200 kB            # the size of a model on the network

compute:
  step: 250 ms
  slowdown: [1, 2, 1, 1.5, 1, 2, 1, 1.5]
  jitter: {lognormal: 0.1}

# The best of 12 configurations each, on validation data and other seeds: python benchmarks/tune_four_regions.py
algorithms:
  - nbsync: {lr: 0.08, normalise: true, server_lr: 0.5, tuned: true}
  - netmax: {lr: 0.02, period: 5, graph: complete, tuned: true}
  - fedavg: {lr: 0.08, local_steps: 5, tuned: true}
  - adpsgd: {lr: 0.01, graph: ring, tuned: true}
  - ssgd: {lr: 0.04, tuned: true}
  - local: {lr: 0.014}    # the control: no communication

seeds: 1..3

horizon:
  time: 400 s
  evaluate_every: 4 s
  target: 75%
  sustain: 3        # consecutive evaluations that must meet the target
  score: workers    # decentralised methods: the mean accuracy of the workers' own models
  until_target: true

engine: virtual
