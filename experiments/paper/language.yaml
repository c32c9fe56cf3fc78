# Which method trains a language model fastest over a WAN? Four sites with 1 Gbit/s links train a small transformer
# whose payload matches a 150M-parameter model, so an all-reduce takes longer than seven steps.
#
#   testbed data get tiny-shakespeare
#   testbed run experiments/paper/language.yaml             more than four hours on two cores
#
# language-curves.yaml runs the same task with negligible communication time.

network:
  preset: star
  workers: 4
  links: {bandwidth: 1 Gbit/s, rtt: 20 ms}    # 40 ms from worker to worker

workload:
  data: tiny-shakespeare
  model: transformer
  partition: contiguous    # a quarter of the text per worker
  batch_size: 32
  optimizer: adamw
  lr: 0.002
  lr_warm_up: 6400         # 50 steps of four workers
  weight_decay: 0.1
  payload: 600 MB
  scale: 1/100

compute: {step: 1 s}

algorithms:                # no tuning: published hyperparameters, and this model's AdamW learning rate
  - allreduce: {chunks: 1}
  - {use: diloco, label: diloco-50, local_steps: 50}
  - {use: diloco, label: eager-50, local_steps: 50, eager: true}
  - streaming_diloco: {local_steps: 100, parts: 4, bits: 4}
  - decoupled_diloco
  - sparseloco
  - noloco
  - async_diloco: {synchronous_rounds: 5}    # required when training from scratch
  - halos
  - demo: {lr: 0.0004}
  - powersgd
  - {use: allreduce, label: allreduce-4-bits, chunks: 1, bits: 4}
  - {use: diloco, label: slowmo, local_steps: 50, nesterov: false, outer_lr: 1, outer_momentum: 0.6}
  - {use: diloco, label: post-local, local_steps: 16, outer_lr: 1, outer_momentum: 0, synchronous_steps: 300}

seeds: 1

horizon: {time: 3 h, samples: 384000, evaluate_every: 1 min, target: {perplexity: 5.5}, until_target: true}

engine: sim    # the emulated network would take several times as long
