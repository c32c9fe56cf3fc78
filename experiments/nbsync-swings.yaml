# NBSync's one-round staleness can make the global model oscillate with a period of six rounds. Compare the losses of
# nbsync-5 and fedavg-5 in metrics.parquet, and their accuracies in the figure.
#
#   testbed run experiments/nbsync-swings.yaml
#
# Let W be the offset from the optimum and s the fraction of it that local training removes. The next model is W_r - s
# W_{r-1} in NBSync and (1 - s) W_r in FedAvg. For s near 1, NBSync oscillates while FedAvg converges immediately. Five
# steps at a large learning rate trigger this; with at most two, the oscillation decays.

network:
  preset: star
  workers: 4
  links: {bandwidth: 100 Mbit/s, rtt: 2 s}

workload: {data: digits, model: softmax, batch_size: 128, lr: 1.0}

compute: {step: 40 ms}

algorithms:
  - {use: nbsync, label: nbsync-5, n_max: 5}
  - {use: nbsync, label: nbsync-2, n_max: 2}
  - {use: fedavg, label: fedavg-5, local_steps: 5}

seeds: 1..3

horizon: {time: 100 s, evaluate_every: 1 s, target: 90 %}
