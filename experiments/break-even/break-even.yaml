# How slow can the links be before eight workers lose to the one of break-even-alone.yaml?
#
#   testbed run experiments/break-even/break-even.yaml
#
# The results are in docs/break-even.md. README.md in this folder explains the ranges of the search.

network: {use: aws4}
workload: {data: fashion-mnist, model: mlp, batch_size: 16, lr: 0.05, partition: {dirichlet: 0.5}}
compute: {step: 300 ms, jitter: {lognormal: 0.1}}

matrix:
  bandwidth:    # relative to aws4
    1/32:
      network.slowdown: 32
      tune.space.*.local_steps: {min: 50, max: 500}
    1/8:
      network.slowdown: 8
      tune.space.*.local_steps: {min: 20, max: 200}
    1/2:
      network.slowdown: 2
      tune.space.*.local_steps: {min: 10, max: 100}
      tune.space.diloco.outer_lr: {min: 0.2, max: 1.3}    # widened
      tune.space.diloco-muon.outer_lr: {min: 0.2, max: 1.3}
    2:
      relax.bandwidth: 2
      tune.space.*.local_steps: {min: 6, max: 60}
      tune.space.diloco.outer_lr: {min: 0.2, max: 1.3}    # widened
      tune.space.diloco-muon.outer_lr: {min: 0.2, max: 1.3}
      tune.space.diloco.outer_momentum: {min: 0.7, max: 0.97}    # widened after the second search
      tune.space.diloco-muon.outer_momentum: {min: 0.7, max: 0.97}
    8:
      relax.bandwidth: 8
      tune.space.*.local_steps: {min: 5, max: 50}
      tune.space.diloco.outer_lr: {min: 0.2, max: 1.3}    # widened
      tune.space.diloco-muon.outer_lr: {min: 0.2, max: 1.3}
      tune.space.netmax.lr: {min: 0.02, max: 0.6}    # widened, to effective rates of up to 6
      tune.space.netmax.consensus_fraction: {min: 0.002, max: 0.9}    # widened

algorithms:
  - nbsync
  - netmax: {graph: bipartite}
  - fedavg
  - adpsgd: {graph: bipartite}
  - ssgd
  # These three have momentum in their outer step.
  - diloco: {sgd_momentum: 0}
  - diloco: {label: diloco-muon, optimiser: muon}
  - fedavg: {label: fedavgm, server_optimiser: fedavgm, sgd_momentum: 0}

tune:
  trials: 20
  effective_lr: {min: 0.03, max: 0.6}
  target: 87%
  space:
    adpsgd: {ahead: [1, 4, 0]}
    diloco: {lr: {min: 0.02, max: 0.2}, outer_lr: {min: 0.5, max: 1.3}, outer_momentum: {min: 0.7, max: 0.95}}
    diloco-muon:
      lr: {min: 0.004, max: 0.04}
      optimiser_options: {adamw_lr: {min: 0.0005, max: 0.005}}
      outer_lr: {min: 0.5, max: 1.3}
      outer_momentum: {min: 0.7, max: 0.95}
    fedavgm: {lr: {min: 0.02, max: 0.2}, server_momentum: {min: 0.5, max: 0.95}}

seeds: 21..30
horizon: {time: 3600 s, evaluate_every: 20 s, target: 87%, sustain: 3, score: average, until_target: true}
engine: sim
