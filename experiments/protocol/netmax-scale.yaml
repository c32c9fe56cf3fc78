# Are NetMax's and its rivals' epochs as long with the scaled payload as at full size, and on both engines?
#
#   testbed run experiments/protocol/netmax-scale.yaml
#   testbed run experiments/protocol/netmax-scale.yaml --engine sim --only scale=1/200

network:
  preset: mesh
  workers: 8
  link: {bandwidth: 1 Gbit/s, rtt: 1 ms}
  events: [{every: 15 s, slowdown: [2, 100]}]

workload: {data: fashion-mnist-small, model: mlp, batch_size: 64, lr: 0.05, payload: resnet18, scale: 1}

compute: {step: 200 ms, jitter: {lognormal: 0.1}, aggregation: 5 GB/s}

matrix:
  workload.scale: [1, 1/200]

fair: false    # as this study ran: each algorithm follows its paper
algorithms: [{netmax: {period: 6}}, prague, {allreduce: {chunks: 1}}, adpsgd]

fidelity: {flows: 1}

horizon: {time: 30 s, evaluate_every: 10 s, target: 99%}
