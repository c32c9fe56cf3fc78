# How much does non-IID data slow down training with local steps?
#
#   testbed run experiments/non-iid.yaml
#   testbed run experiments/non-iid-control.yaml      the same experiment with IID data
#
# Ten sites hold equally many samples with skewed labels (see partition.png). With 50 local steps, client drift delays
# FedAvg's time to 80% from 8 s to 26 s and lowers its final accuracy from 86.7% to 84.3%. SSGD averages every gradient
# and is barely affected: 32 s in both cases, and 83.2% instead of 83.7%.

network: {preset: star, workers: 10, links: {bandwidth: 20 Mbit/s, rtt: 60 ms}}

workload: {data: fashion-mnist, model: mlp, batch_size: 32, lr: 0.1, partition: {dirichlet: 0.1}}

compute: {step: 40 ms, jitter: {lognormal: 0.1}}

algorithms:
  - fedavg: {local_steps: 50}
  - ssgd

seeds: 1..3

horizon: {time: 120 s, evaluate_every: 2 s, target: 80 %}

engine: sim
