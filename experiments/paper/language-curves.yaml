# How does DiLoCo's model quality depend on the synchronisation interval? Four workers train a small character-level
# transformer on Tiny Shakespeare. Communication time is negligible, and each step takes one second in total.
#
#   testbed report experiments/paper/language-curves.yaml      compares the bundled results
#   testbed data get tiny-shakespeare
#   testbed run experiments/paper/language-curves.yaml --results rerun      five hours on two cores
#
# Published for the same model and settings, after 3,000 steps: a test loss of 1.531 (data-parallel), 1.534 (DiLoCo, 50
# local steps), 1.594 (250), 1.670 (500), with a range of 0.017 over three seeds. From torch_diloco/results in
# github.com/soorya38/distributed-low-communication-training-of-language-models

network:
  preset: mesh
  workers: 4
  link: {bandwidth: 100 Gbit/s, rtt: 100 us}

workload:
  data: tiny-shakespeare
  model: transformer
  partition: contiguous    # a quarter of the text per worker
  batch_size: 32
  optimizer: adamw
  lr: 0.002
  lr_warm_up: 6400         # 50 steps of four workers, starting at 10% of lr; the published runs start at 2%
  weight_decay: 0.1

compute: {step: 999 ms}    # lets step 100 and its averaging finish before the evaluation at 100 s

fair: false    # as this study ran: each algorithm follows its paper
algorithms:                # published hyperparameters for this model; no tuning
  - {use: diloco, label: diloco-50, local_steps: 50}
  - allreduce: {chunks: 1}
  - {use: diloco, label: diloco-250, local_steps: 250}
  - {use: diloco, label: diloco-500, local_steps: 500}

seeds: 1..3

horizon: {time: 3005 s, evaluate_every: 100 s, target: {perplexity: 4.9}}

engine: sim
