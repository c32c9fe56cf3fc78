# yaml-language-server: $schema=./experiment.schema.json
# Which algorithm reaches 75% first with heterogeneous links and non-IID data?
#
#   testbed run experiments/template.yaml
#
# Every quantity has a unit: bit/s to Gbit/s; us, ms, s, min, h; B, kB, KiB, MB, GB; %.

network:
  preset: star        # the parameter server at the hub and one site per worker; see `testbed network list`
  workers: 4
  links:              # one per worker, or a single mapping for all
    # Optional: `loss: 0.1%`, `jitter: 1 ms`, `queue: 64 kB`, `qdisc: fq_codel`, `up: {...}`, `down: {...}`.
    - {bandwidth: 100 Mbit/s, rtt: 20 ms}
    - {bandwidth: 50 Mbit/s, rtt: 40 ms}
    - {bandwidth: 20 Mbit/s, rtt: 80 ms}
    - {bandwidth: 10 Mbit/s, rtt: 120 ms}
  tcp: {congestion: cubic}    # or bbr, reno
  # events: [{every: 30 s, slowdown: [2, 100]}]                # link changes during the run
  # traffic: [{between: [w1, w2], bandwidth: 5 Mbit/s}]    # background traffic

workload:
  data: fashion-mnist # see `testbed data list`, or a custom dataset: ./custom.py:load
  model: mlp          # see `testbed models`, or a custom model: ./custom.py:net
  batch_size: 32
  lr: 0.1
  partition: {classes: 3}    # classes per worker; or iid, {dirichlet: 0.1}, {shards: 2}
  # weighting: equal    # weight the workers equally, instead of by their samples
  # optimizer: adamw  # or muon, rmsprop or another name in torch.optim
  # payload: resnet18 # pad messages to the size of a larger model

compute:
  step: 80 ms         # time per mini-batch; or a device from `testbed profiles`
  slowdown: [1, 1, 1.5, 2]    # one per worker; or {w4: 2}
  jitter: {lognormal: 0.1}
  # stragglers: {slowdown: 5, on: 10 s, off: 60 s}

algorithms:           # see `testbed algorithms`, or a custom algorithm: ./my_idea.py
  - ssgd
  - fedavg: {local_steps: 10}
  # - {use: fedavg, label: fedavg-50, local_steps: 50}    # a second configuration needs a label
  - local: {max_seeds: 1}    # no-communication baseline; if no algorithm beats it, the target is too easy

seeds: 1..3
# tune: {lr: [0.02, 0.05, 0.1, 0.2]}    # choose each algorithm's learning rate on validation data

horizon:
  time: 120 s
  evaluate_every: 3 s
  evaluation: adaptive    # uses the whole test set only near the target; or full
  target: 75%         # or {loss: 0.5}, {perplexity: 6}, {worst: 70%}
  sustain: 3          # consecutive evaluations that must meet the target
  until_target: true  # ends each run at the target; omit it for whole curves
  # score: workers    # the models that nodes hold, instead of the average of the workers' models

engine: virtual       # Mininet, tc and Linux TCP in virtual time; or sim, a network simulation
# workers: {container: installed}    # a container for each worker
# failures: {w3: 30 s}               # hosts that crash during the run
# energy: {computing: 10 W, waiting: 3 W}
