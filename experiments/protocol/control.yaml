# Can workers that never communicate reach the targets in docs/methodology.md? The control is tuned for the consensus
# model, its better score, and trains for 50 epochs.
#
#   testbed run experiments/protocol/control.yaml

network: {preset: star, workers: 8, links: {bandwidth: 10 Gbit/s, rtt: 1 ms}}

workload: {data: fashion-mnist-small, model: mlp, batch_size: 64, lr: 0.1, partition: {dirichlet: 1}}

compute: {step: 50 ms}

matrix:
  task:
    fashion: {horizon.samples: 600000}
    digits:
      workload: {data: digits, model: mlp, batch_size: 16, lr: 0.1, partition: {dirichlet: 0.3}}
      horizon.samples: 71900
      horizon.target: 95%
    fashion-softmax:
      workload: {data: fashion-mnist-small, model: softmax, batch_size: 128, lr: 0.1, partition: {dirichlet: 0.3}}
      horizon.samples: 600000
      horizon.target: 80%
      tune.validation: 10%

fair: false    # as this study ran: each algorithm follows its paper
algorithms: [local]

tune: {trials: 12, effective_lr: {min: 0.1, max: 1.5}, validation: 20%, target: 100%}

seeds: 1..5

horizon: {time: 1 min, evaluate_every: 2 s, target: 82.5%}

engine: sim
