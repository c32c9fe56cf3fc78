# On three servers with slower links between them, what does NetMax gain by favouring the links within a server?
#
#   testbed run experiments/netmax.yaml
#
# This is the first network of protocol/netmax-networks.yaml, with half of its seeds. slow_link.png in the results shows
# NetMax's probabilities.

name: netmax-servers

network: three-servers

workload:
  {data: fashion-mnist-small, model: mlp, batch_size: 64, lr: 0.07, partition: {dirichlet: 1}, payload: resnet18,
   scale: 1/200}

compute: {step: 100 ms, jitter: {lognormal: 0.1}, aggregation: 5 GB/s}

# The best of 8 trials each, on validation data and other seeds: experiments/netmax-tuning.csv
algorithms:
  - netmax: {lr: 0.097, sgd_momentum: 0.9, period: 8.11, tuned: true}
  - {use: netmax, label: no-monitor, display_name: Uniform NetMax, period: 0,
     lr: 0.182, sgd_momentum: 0.9, initial_weight: 0.375, tuned: true}
  - {use: adpsgd, graph: complete, lr: 0.0516, sgd_momentum: 0.9, tuned: true}
  - {use: adpsgd, label: adpsgd-blocking, display_name: Blocking AD-PSGD, graph: complete, paced: all,
     lr: 0.097, sgd_momentum: 0.9, tuned: true}
  - prague: {lr: 0.097, sgd_momentum: 0.9, size: 2, lag: 11, tuned: true}
  - allreduce: {lr: 0.133, sgd_momentum: 0.9, chunks: 1, tuned: true}

seeds: 101..103

horizon:
  {time: 300 s, evaluate_every: 2 s, evaluation: adaptive, target: 82.5%, sustain: 3, score: average, until_target: true}

engine: virtual
