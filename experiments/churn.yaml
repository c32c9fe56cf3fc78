# How much does worker churn delay NBSync, NetMax, FedAvg, AD-PSGD and SSGD? The setting of four-regions.yaml, with workers
# that disappear silently and restart without state after 20 s on average.
#
#   testbed run experiments/churn.yaml

network: four-regions

workload:
  data: fashion-mnist
  model: softmax
  batch_size: 32
  lr: 0.02
  partition: {classes: 4}
  payload: 200 kB

compute:
  step: 250 ms
  slowdown: [1, 2, 1, 1.5, 1, 2, 1, 1.5]
  jitter: {lognormal: 0.1}

failures:
  workers: {mttf: 120 s, mttr: 20 s, kind: silent}

matrix:
  failures.workers.mttf: [never, 120 s, 60 s, 30 s]    # in the long run, workers are down 0, 14, 25 and 40% of the time

# The hyperparameters of four-regions.yaml, which were tuned without churn. The timeout exceeds an ordinary round.
algorithms:
  - nbsync: {lr: 0.08, normalise: true, server_lr: 0.5, timeout: 8 s, quorum: 2}
  - netmax: {lr: 0.02, period: 5}
  - fedavg: {lr: 0.08, local_steps: 5, timeout: 8 s, quorum: 2}
  - adpsgd: {lr: 0.01, graph: ring}
  - ssgd: {lr: 0.04, timeout: 8 s, quorum: 2}
  - {use: fedavg, label: fedavg-strict, lr: 0.08, local_steps: 5}    # every round waits for all workers

seeds: 1..5

horizon: {time: 400 s, evaluate_every: 4 s, target: 75%, sustain: 3, until_target: true}

engine: sim
