# On three machines with slower links between them, does NetMax gain more than pulling less often does?
#
#   testbed run experiments/netmax.yaml
#
# This emulates the first network of protocol/netmax-classes.yaml, with three of its seeds. slow_link.png in the results
# shows NetMax's probabilities.

name: netmax-traffic

# The default queue of a 1 ms link holds only eight large packets, and the engines then disagree about its throughput.
network:
  use: three-servers
  links:
    - {between: [a, b], bandwidth: 1 Gbit/s, rtt: 1 ms, queue: 12 ms}
    - {between: [a, c], bandwidth: 1 Gbit/s, rtt: 1 ms, queue: 12 ms}
    - {between: [b, c], bandwidth: 1 Gbit/s, rtt: 1 ms, queue: 12 ms}

# Each machine holds a third of the label-sorted data, so a model needs the other machines.
workload:
  {data: digits, model: mlp, batch_size: 16, lr: 0.05, partition: {shards: 1}, partition_by: site, payload: resnet18}

compute: {step: 100 ms, jitter: {lognormal: 0.1}, aggregation: 5 GB/s}

fair: false    # as this study ran: each algorithm follows its paper
# The best of 8 trials each, on validation data and other seeds: experiments/netmax-tuning.csv
# "Equal traffic" and "Rare pulls" ignore the links. The former pulls from other machines as often as NetMax does on sim.
# NetMax does so less often in emulation, which --set algorithms.equal-traffic.pull_fraction=0.25 matches.
algorithms:
  - netmax: {lr: 0.122, sgd_momentum: 0.9, consensus_fraction: 0.134, tuned: true}
  - {use: netmax, label: equal-traffic, display_name: Equal traffic, period: 0, pull_fraction: 0.27,
     lr: 0.122, sgd_momentum: 0.9, initial_weight: 0.35, tuned: true}
  - {use: netmax, label: rare-pulls, display_name: Rare pulls, period: 0, pull_fraction: 0.05,
     lr: 0.05, sgd_momentum: 0.9, initial_weight: 0.5, tuned: true}
  - {use: adpsgd, graph: bipartite, lr: 0.0606, sgd_momentum: 0.9, tuned: true}
  - {use: adpsgd, label: adpsgd-complete, display_name: AD-PSGD (complete graph), graph: complete,
     lr: 0.0862, sgd_momentum: 0.9, tuned: true}
  - {use: adpsgd, label: adpsgd-in-turn, display_name: AD-PSGD in turn, graph: bipartite, wait_free: false,
     lr: 0.122, sgd_momentum: 0.9, tuned: true}
  - prague: {lr: 0.122, sgd_momentum: 0.9, size: 4, lag: 4, tuned: true}
  - {use: prague, label: prague-random, display_name: Prague (random groups), generator: random,
     lr: 0.174, sgd_momentum: 0.9, size: 2, lag: 11, tuned: true}
  - allreduce: {lr: 0.174, sgd_momentum: 0.9, chunks: 1, tuned: true}

seeds: 501..503

horizon: {time: 300 s, evaluate_every: 1 s, target: 95%, sustain: 3, score: average, until_target: true}

engine: virtual
