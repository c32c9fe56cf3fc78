# LoRA fine-tuning of a pretrained encoder with 23 million parameters. Only the adapters and the head are sent.
# Requires `pip install -e '.[huggingface]'`. The first run downloads the model (90 MB) from Hugging Face.
network: {preset: star, workers: 4, links: {bandwidth: 20 Mbit/s, rtt: 60 ms}}
workload:
  data: ./lora.py:load
  model: ./lora.py:build_model
  batch_size: 8
  lr: 0.002
  optimizer: adam
  save_model: trainable
compute: {step: 200 ms, slowdown: {w4: 3}}
algorithms:
  - {use: fedavg, local_steps: 4}
  - nbsync
horizon: {time: 15 s, evaluate_every: 1 s, target: 90%}
