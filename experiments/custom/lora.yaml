# Three offices fine-tune a pretrained encoder on the synthetic support tickets in ./tickets, one file each.
# Only the adapters and the head are sent. Set the model, the files and their columns in lora.py.
# Requires the `huggingface` extra. The first run downloads the model (90 MB) from Hugging Face.
network:
  sites:
    leeds: {hosts: [server, w1]}
    porto: {hosts: [w2]}
    osaka: {hosts: [w3]}
  links:
    - {between: [leeds, porto], bandwidth: 50 Mbit/s, rtt: 40 ms}
    - {between: [leeds, osaka], bandwidth: 20 Mbit/s, rtt: 230 ms}
  server: server
workload:
  data: ./lora.py:load
  model: ./lora.py:build_model
  batch_size: 8
  lr: 0.002
  optimizer: adamw
  save_model: trainable
compute: {step: 300 ms, slowdown: {w3: 2}}
algorithms:
  - nbsync
  - netmax: {period: 5}
  - fedavg: {local_steps: 10}
  - adpsgd: {graph: bipartite}
  - ssgd
horizon: {time: 60 s, evaluate_every: 2 s, target: 90%, until_target: true}
