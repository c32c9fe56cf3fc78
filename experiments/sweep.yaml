# Sweep of two algorithms over bandwidth and worker heterogeneity (six cells). Takes 1 to 2 min on the sim engine.
#
#   testbed run experiments/sweep.yaml

network: {preset: star, workers: 4, links: {bandwidth: 10 Mbit/s, rtt: 40 ms}}
workload: {data: fashion-mnist, model: softmax, batch_size: 32, lr: 0.02}
compute: {step: 40 ms}
matrix:
  network.links.bandwidth: [1 Mbit/s, 10 Mbit/s, 100 Mbit/s]
  compute.slowdown: {equal: 1, mixed: [1, 1, 2, 4]}     # non-scalar values need labels
algorithms: [ssgd, {fedavg: {local_steps: 10}}]
tune: {lr: [0.02, 0.08, 0.32, 1.3], seeds: [1001]}      # selects a rate for each algorithm and configuration
seeds: 1..3
horizon: {time: 60 s, evaluate_every: 0.5 s, target: 80%}
engine: sim
