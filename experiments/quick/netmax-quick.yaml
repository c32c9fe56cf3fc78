# Quick version of ../protocol/netmax-networks.yaml: one configuration, with too few trials and seeds for a verdict.
#
#   testbed run experiments/quick/netmax-quick.yaml

name: netmax-servers-quick

# The default queue of a 1 ms link holds only eight large packets, and the engines then disagree about its throughput.
network:
  use: three-servers
  links:
    - {between: [a, b], bandwidth: 1 Gbit/s, rtt: 1 ms, queue: 12 ms}
    - {between: [a, c], bandwidth: 1 Gbit/s, rtt: 1 ms, queue: 12 ms}
    - {between: [b, c], bandwidth: 1 Gbit/s, rtt: 1 ms, queue: 12 ms}

workload:
  {data: fashion-mnist-small, model: mlp, batch_size: 64, lr: 0.07, momentum: 0.9, partition: {dirichlet: 1},
   payload: resnet18}

compute: {step: 100 ms, jitter: {lognormal: 0.1}, aggregation: 5 GB/s}

fair: false    # as this study ran: each algorithm follows its paper
# NetMax uses the complete graph. AD-PSGD's published protocol needs a bipartite one, and its passive workers keep
# computing.
algorithms:
  - netmax
  - {use: netmax, label: no-monitor, display_name: Uniform NetMax, period: 0}
  - {use: netmax, label: rare-pulls, display_name: Rare pulls, period: 0, pull_fraction: 0.05}
  - {use: adpsgd, graph: bipartite}
  - {use: adpsgd, label: adpsgd-blocking, display_name: Blocking AD-PSGD, graph: bipartite, paced: all}
  - prague
  - allreduce: {chunks: 1}
  - local: {lr: 0.1, sgd_momentum: 0.5, max_seeds: 1}

tune:
  trials: 4
  effective_lr: {min: 0.2, max: 2.5}
  momentum: [0.9]
  validation: 20%
  target: 84%
  space:
    no-monitor: {initial_weight: {min: 0.05, max: 0.5}}
    rare-pulls: {initial_weight: {min: 0.2, max: 0.5}}

seeds: 101..103

horizon:
  {time: 300 s, evaluate_every: 2 s, evaluation: adaptive, target: 82.5%, sustain: 3, score: average, until_target: true}

engine: sim
