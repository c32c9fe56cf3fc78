# Which aggregation rules withstand Byzantine workers?
#
#   testbed run experiments/robust-aggregation.yaml
#
# Two of ten workers send their update negated and multiplied by 5, so the mean update points uphill: (8 - 10) / 10.
# docs/baselines.md describes the options, and experiments/README.md the results.

network: {preset: star, workers: 10, links: {bandwidth: 20 Mbit/s, rtt: 60 ms}}

workload: {data: digits, model: softmax, batch_size: 16, lr: 0.05, partition: {dirichlet: 1}}

compute: {step: 20 ms}

algorithms:
  - fedavg: {label: no-attack}
  - fedavg: {label: mean, faulty: 2, attack_scale: 5}
  - fedavg: {label: median, faulty: 2, attack_scale: 5, aggregator: median}
  - fedavg: {label: trimmed-mean, faulty: 2, attack_scale: 5, aggregator: trimmed_mean}
  - fedavg: {label: krum, faulty: 2, attack_scale: 5, aggregator: krum, krum_faulty: 2}
  - fedavg: {label: multi-krum, faulty: 2, attack_scale: 5, aggregator: krum, krum_faulty: 2, krum_keep: 8}

seeds: 1..3

horizon: {time: 20 s, evaluate_every: 0.5 s, target: 85 %}

engine: sim
