# Is NBSync 1.43 to 2.79 times faster than its baselines under the protocol of its authors' ESync preprint?
#
#   testbed run experiments/protocol/nbsync-authors.yaml
#
# That protocol has IID data, plain SGD, one learning rate for all algorithms, and the first evaluation that meets 80%.
# Its rate of 0.0005 applies to the summed loss of 64 samples, so it is 0.032 here. The network and the workers are those
# of nbsync-grid.yaml, with one more bandwidth.

network:
  preset: star
  workers: 8
  links: {bandwidth: 155 Mbit/s, rtt: 30 ms}
  lan: {bandwidth: 10 Gbit/s, delay: 50 us, queue: 50 ms}
  tcp: {slow_start_after_idle: false}

workload: {data: fashion-mnist-small, model: mlp, batch_size: 64, lr: 0.032, payload: resnet18}

compute: {step: 200 ms, slowdown: 1, jitter: {lognormal: 0.1}, aggregation: 5 GB/s}

matrix:
  network.links.bandwidth: [50 Mbit/s, 155 Mbit/s, 500 Mbit/s]
  compute.slowdown:
    up to 5x: [1, 1, 1, 2, 2, 3, 4, 5]
    up to 20x: [1, 1, 1, 2, 4, 8, 14, 20]

fair: false    # as this study ran: each algorithm follows its paper
# 23 steps are one local epoch.
algorithms:
  - nbsync
  - ssgd
  - fedavg: {local_steps: 23}
  - fedasync: {local_steps: 23, alpha: 0.8, proximal: 0.1}
  - esync: {query: pipelined}
  - local

seeds: 1..5

horizon: {time: 6 h, evaluate_every: 6 s, evaluation: adaptive, target: 80%, until_target: true}

engine: sim

# Each transfer has a link to itself, so the cheaper flow model suffices. README.md gives its error.
sim: {model: flow}
