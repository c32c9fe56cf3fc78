# Which accuracy does tuned centralised training reach in six epochs? This sets the targets in docs/methodology.md.
#
#   testbed run experiments/protocol/targets.yaml

network: {preset: star, workers: 1, links: {bandwidth: 10 Gbit/s, rtt: 1 ms}}

workload: {data: fashion-mnist-small, model: mlp, batch_size: 256, lr: 0.1}

compute: {step: 20 ms}

matrix:
  task:
    fashion: {horizon.samples: 72000}
    digits: {workload.data: digits, workload.batch_size: 64, horizon.samples: 8628, horizon.target: 95%}
    fashion-softmax: {workload.model: softmax, horizon.samples: 72000, horizon.target: 80%, tune.validation: 10%}

fair: false    # as this study ran: each algorithm follows its paper
algorithms: [{use: ssgd, label: centralised}]

# No trial reaches 100%, so the best final accuracy decides.
tune: {trials: 12, effective_lr: {min: 0.1, max: 1.5}, validation: 20%, target: 100%}

seeds: 1..5

horizon: {time: 1 min, evaluate_every: 0.1 s, target: 82.5%, sustain: 3}

engine: sim
