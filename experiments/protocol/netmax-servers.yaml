# Do the simulated results of netmax-networks.yaml hold in emulation? This is its first network, with half of its seeds.
#
#   testbed run experiments/protocol/netmax-servers.yaml

name: netmax-servers

# The default queue of a 1 ms link holds only eight large packets, and the engines then disagree about its throughput.
network:
  use: three-servers
  links:
    - {between: [a, b], bandwidth: 1 Gbit/s, rtt: 1 ms, queue: 12 ms}
    - {between: [a, c], bandwidth: 1 Gbit/s, rtt: 1 ms, queue: 12 ms}
    - {between: [b, c], bandwidth: 1 Gbit/s, rtt: 1 ms, queue: 12 ms}

workload:
  {data: fashion-mnist-small, model: mlp, batch_size: 64, lr: 0.07, partition: {dirichlet: 1}, payload: resnet18}

compute: {step: 100 ms, jitter: {lognormal: 0.1}, aggregation: 5 GB/s}

fair: false    # as this study ran: each algorithm follows its paper
# The best of 8 trials each, on validation data and other seeds: netmax-servers-tuning.csv
algorithms:
  - netmax: {lr: 0.097, sgd_momentum: 0.9, consensus_fraction: 0.0322, tuned: true}
  - {use: netmax, label: no-monitor, display_name: Uniform NetMax, period: 0,
     lr: 0.133, sgd_momentum: 0.9, initial_weight: 0.0889, tuned: true}
  - {use: netmax, label: rare-pulls, display_name: Rare pulls, period: 0, pull_fraction: 0.05,
     lr: 0.0707, sgd_momentum: 0.9, initial_weight: 0.35, tuned: true}
  - {use: adpsgd, graph: bipartite, lr: 0.097, sgd_momentum: 0.9, tuned: true}
  - {use: adpsgd, label: adpsgd-blocking, display_name: Blocking AD-PSGD, graph: bipartite, paced: all,
     lr: 0.097, sgd_momentum: 0.9, tuned: true}
  - prague: {lr: 0.07, sgd_momentum: 0.9, size: 3, lag: 4, tuned: true}
  - allreduce: {lr: 0.133, sgd_momentum: 0.9, chunks: 1, tuned: true}

seeds: 101..103

horizon:
  {time: 300 s, evaluate_every: 2 s, evaluation: adaptive, target: 82.5%, sustain: 3, score: average, until_target: true}

engine: virtual
