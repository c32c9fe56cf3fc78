# On a task that needs communication, does NetMax gain anything over pulling less often, and does it beat its rivals?
#
#   testbed run experiments/protocol/netmax-classes.yaml
#
# The networks are those of netmax-networks.yaml. The task was chosen before NetMax ran on it: on three machines, pulling
# in one step of 20 took twice as long as pulling in one of 4.

# The default queue of a 1 ms link holds only eight large packets, and the engines then disagree about its throughput.
network:
  use: three-servers
  links: &links
    - {between: [a, b], bandwidth: 1 Gbit/s, rtt: 1 ms, queue: 12 ms}
    - {between: [a, c], bandwidth: 1 Gbit/s, rtt: 1 ms, queue: 12 ms}
    - {between: [b, c], bandwidth: 1 Gbit/s, rtt: 1 ms, queue: 12 ms}

# Each site holds a third of the label-sorted data, so a model needs the other sites.
workload:
  {data: digits, model: mlp, batch_size: 16, lr: 0.05, momentum: 0.9, partition: {shards: 1}, partition_by: site,
   payload: resnet18}

compute: {step: 100 ms, jitter: {lognormal: 0.1}, aggregation: 5 GB/s}

fair: false    # as this study ran: each algorithm follows its paper
# NetMax and its controls use the complete graph. AD-PSGD's published protocol needs a bipartite one.
algorithms:
  - netmax
  - {use: netmax, label: equal-traffic, display_name: Equal traffic, period: 0}
  - {use: netmax, label: rare-pulls, display_name: Rare pulls, period: 0, pull_fraction: 0.05}
  - {use: adpsgd, graph: bipartite}
  - {use: adpsgd, label: adpsgd-complete, display_name: AD-PSGD (complete graph), graph: complete}
  - {use: adpsgd, label: adpsgd-in-turn, display_name: AD-PSGD in turn, graph: bipartite, wait_free: false}
  - prague
  - {use: prague, label: prague-random, display_name: Prague (random groups), generator: random}
  - allreduce: {chunks: 1}
  - local: {lr: 0.05, max_seeds: 1}

# "Equal traffic" pulls as many models per step from other sites as NetMax does in this study's runs.
# Three quarters of uniform pulls leave the site, so its fraction is NetMax's rate divided by 0.75.
matrix:
  network:
    three servers:
      network: {use: three-servers, links: *links}
      algorithms[1].pull_fraction: 0.27
    three regions:
      network: {use: aws10, workers: {virginia: 3, ireland: 3, tokyo: 2}, tcp: {slow_start_after_idle: false}}
      algorithms[1].pull_fraction: 0.18
    moving slow link:
      network: {use: three-servers, links: *links, events: [{every: 10 s, slowdown: [2, 10]}]}
      algorithms[1].pull_fraction: 0.22

tune:
  trials: 8
  effective_lr: {min: 0.3, max: 5}
  momentum: [0.9]
  validation: 20%
  space:
    equal-traffic: {initial_weight: {min: 0.2, max: 0.5}}
    rare-pulls: {initial_weight: {min: 0.2, max: 0.5}}

seeds: 501..508

horizon:
  {time: 300 s, evaluate_every: 1 s, target: 95%, sustain: 3, score: average, until_target: true}

engine: sim
