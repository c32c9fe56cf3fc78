# Control for non-iid.yaml: the same experiment with IID data.
#
#   testbed run experiments/non-iid-control.yaml

network: {preset: star, workers: 10, links: {bandwidth: 20 Mbit/s, rtt: 60 ms}}

workload: {data: fashion-mnist, model: mlp, batch_size: 32, lr: 0.1, partition: iid}

compute: {step: 40 ms, jitter: {lognormal: 0.1}}

algorithms:
  - fedavg: {local_steps: 50}
  - ssgd

seeds: 1..3

horizon: {time: 120 s, evaluate_every: 2 s, target: 80 %}

engine: sim
