# Is SparseLoCo still the fastest on the slow WAN, on new seeds and against a retuned DGC with global momentum?

network: {preset: star, workers: 8, links: {bandwidth: 2 Mbit/s, rtt: 60 ms}, lan: {bandwidth: 8 Mbit/s}}

workload: {data: digits, model: mlp, batch_size: 16, lr: 0.1, partition: {dirichlet: 0.3}}

compute:
  step: 50 ms
  jitter: {lognormal: 0.1}
  compression: {quantisation: 500 MB/s, top_k: 300 MB/s, low_rank: 1 GB/s, dct: 200 MB/s}
  aggregation: 5 GB/s

engine: sim

algorithms:
  - sparseloco: {lr: 0.272, sgd_momentum: 0.5, local_steps: 3, entries: 332, outer_lr: 0.705}
  - dgc: {lr: 0.535, sgd_momentum: 0.5, share: 0.0562, beta: 0.0}
  - {use: dgc, label: dgc-retuned, lr: 0.6, sgd_momentum: 0, share: 0.03, beta: 0.7, momentum: global}

seeds: 11..15

horizon: {time: 15 s, evaluate_every: 0.1 s, target: 95%, sustain: 3, score: workers, until_target: true}
