# Three published methods as PyTorch loops, beside the built-in FedAvg. They are untuned.
network: {preset: star, workers: 4, links: {bandwidth: 20 Mbit/s, rtt: 40 ms}}
workload:
  data: digits
  model: ./net.py:build_model
  partition: {dirichlet: 0.5}
  batch_size: 16
  optimizer: adamw
  lr: 0.003
  metrics: [personal]  # each worker's own model on its own share of the test set, as in FedBN's paper
compute: {step: 20 ms}
algorithms:
  - fedavg
  - {use: ./moon.py, display_name: MOON}
  - {use: ./fedbn.py, display_name: FedBN}
  - {use: ./desloc.py, display_name: DES-LOC}
horizon: {time: 5 s, target: 90%}
