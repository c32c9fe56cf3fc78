# Is NetMax 3.7, 3.4 and 1.9 times faster than Prague, Allreduce-SGD and AD-PSGD on networks with fast and slow links?
#
#   testbed run experiments/protocol/netmax-networks.yaml
#
# The claim is from the abstract of Zhou et al., ICDE 2021, arXiv 2009.05766. The networks are ours.

# The default queue of a 1 ms link holds only eight large packets, and the engines then disagree about its throughput.
network:
  use: three-servers
  links: &links
    - {between: [a, b], bandwidth: 1 Gbit/s, rtt: 1 ms, queue: 12 ms}
    - {between: [a, c], bandwidth: 1 Gbit/s, rtt: 1 ms, queue: 12 ms}
    - {between: [b, c], bandwidth: 1 Gbit/s, rtt: 1 ms, queue: 12 ms}

workload:
  {data: fashion-mnist-small, model: mlp, batch_size: 64, lr: 0.07, momentum: 0.9, partition: {dirichlet: 1},
   payload: resnet18}

compute: {step: 100 ms, jitter: {lognormal: 0.1}, aggregation: 5 GB/s}

matrix:
  network:
    three servers:
      network: {use: three-servers, links: *links}
    three regions:
      network: {use: aws10, workers: {virginia: 3, ireland: 3, tokyo: 2}, tcp: {slow_start_after_idle: false}}
    moving slow link:
      network: {use: three-servers, links: *links, events: [{every: 10 s, slowdown: [2, 10]}]}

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
  trials: 8
  effective_lr: {min: 0.2, max: 2.5}
  momentum: [0.9]
  validation: 20%
  target: 84%
  space:
    no-monitor: {initial_weight: {min: 0.05, max: 0.5}}
    rare-pulls: {initial_weight: {min: 0.2, max: 0.5}}

seeds: 101..106

horizon:
  {time: 300 s, evaluate_every: 2 s, evaluation: adaptive, target: 82.5%, sustain: 3, score: average, until_target: true}

engine: sim
