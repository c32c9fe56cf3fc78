# Is NBSync 1.43 to 2.79 times faster than FedAvg, FedAsync, ESync and SSGD with heterogeneous workers on a WAN?
#
#   testbed run experiments/protocol/nbsync-grid.yaml
#
# The claim is from the abstract of Zhou et al., IEEE Transactions on Services Computing 2023, 10.1109/TSC.2023.3304312.
# The paper's setup is not public, so this grid is a reconstruction. See docs/methodology.md.

network:
  preset: star
  workers: 8
  links: {bandwidth: 155 Mbit/s, rtt: 30 ms}
  lan: {bandwidth: 10 Gbit/s, delay: 50 us, queue: 50 ms}    # every host, including the server
  tcp: {slow_start_after_idle: false}

workload:
  {data: fashion-mnist-small, model: mlp, batch_size: 64, lr: 0.1, partition: {dirichlet: 1}, payload: resnet18}

compute: {step: 200 ms, slowdown: 1, jitter: {lognormal: 0.1}, aggregation: 5 GB/s}

matrix:
  network.links.bandwidth: [155 Mbit/s, 500 Mbit/s]
  compute.slowdown:
    up to 5x: [1, 1, 1, 2, 2, 3, 4, 5]
    up to 20x: [1, 1, 1, 2, 4, 8, 14, 20]

fair: false    # as this study ran: each algorithm follows its paper
algorithms:
  - nbsync
  - ssgd
  - fedavg
  - fedasync
  - esync: {query: pipelined}
  # Published settings, with one local epoch per round; only the learning rate and momentum are tuned.
  - {use: fedavg, label: fedavg-published, local_steps: 23}
  - {use: fedasync, label: fedasync-published, local_steps: 23, alpha: 0.8, proximal: 0.1}
  - {use: nbsync, label: nbsync-extended}    # this project's variant
  - local: {lr: 0.1, sgd_momentum: 0.5}

tune:
  trials: 12
  effective_lr: {min: 0.1, max: 1.5}
  validation: 20%
  target: 84%
  space: {nbsync-extended: {server_lr: {min: 0.25, max: 2}, n_max: [0, 20, 100]}}

seeds: 1..8

# NBSync never waits, so a limit on samples would stop it before the others.
horizon: {time: 30 min, evaluate_every: 3 s, evaluation: adaptive, target: 82.5%, sustain: 3, until_target: true}

engine: sim

# Each transfer has a link to itself, so the cheaper flow model suffices. README.md gives its error.
sim: {model: flow}
