# Which algorithm reaches 80% first when eight sites train over heterogeneous links?
#
#   testbed run experiments/quickstart.yaml
#
# Every quantity needs a unit: bandwidth in bit/s, kbit/s, Mbit/s or Gbit/s; time in us, ms, s, min or h; size in B, kB
# (1000 bytes), KiB (1024 bytes) or MB; fractions in %.

network:
  preset: star        # the parameter server at the hub and one site per worker (w1 to w8)
  workers: 8
  links:              # one per worker, in order; or a single mapping for all
    # Specify latency as either `delay` (one-way) or `rtt` (round trip). Optional: `loss: 0.1%`,
    # `jitter: 1 ms`, `queue: 64 kB` (default: the bandwidth-delay product, at least 30 kB), `qdisc: fq_codel`
    # or `red`, and `up: {...}` or `down: {...}` for asymmetric links (`up` is towards the server).
    - {bandwidth: 100 Mbit/s, rtt: 20 ms}
    - {bandwidth: 100 Mbit/s, rtt: 30 ms}
    - {bandwidth: 80 Mbit/s, rtt: 40 ms}
    - {bandwidth: 60 Mbit/s, rtt: 60 ms}
    - {bandwidth: 50 Mbit/s, rtt: 80 ms}
    - {bandwidth: 40 Mbit/s, rtt: 120 ms}
    - {bandwidth: 20 Mbit/s, rtt: 160 ms}
    - {bandwidth: 10 Mbit/s, rtt: 200 ms}
  # lan: {bandwidth: 1 Gbit/s, delay: 50 us}    # between hosts and their site's router (queue: 1,000 full frames)
  tcp: {congestion: cubic}    # or bbr, reno; `slow_start_after_idle: false` keeps the window of an idle connection
  # events: [{every: 5 min, slowdown: [2, 100]}]               # link changes during the run
  # traffic: [{between: [w1, w2], bandwidth: 5 Mbit/s}]    # background traffic
  # forwarding: sdn                                        # switches and an SDN controller instead of routers

workload:
  data: fashion-mnist # see `testbed data list`, or a custom dataset: ./custom.py:load
  model: mlp          # see `testbed models`, or a custom model: ./custom.py:net
  batch_size: 32
  lr: 0.1             # optional step decay by global sample count: `lr_drops: {100000: 0.1}`
  momentum: 0
  partition: iid      # a uniform random split; or non-IID: {dirichlet: 0.1},
                      # {shards: 2}, {classes: 2}, {quantity: 1.5}, natural
  # optimizer: adamw  # or muon, rmsprop or another name in torch.optim
  # payload: resnet18 # pad messages to the size of a larger model

compute:
  step: 40 ms         # time per mini-batch at slowdown 1; or {base: 10 ms, sample: 1 ms}, p100/resnet-50, ...
  slowdown: [1, 1, 1, 1, 2, 2, 3, 4]    # one per worker; or a number for all; or {w7: 3, w8: 4}
  jitter: {lognormal: 0.1}              # random factor of mean 1 on every step; or {pareto: 2}, or none
  # stragglers: {slowdown: 5, on: 10 s, off: 60 s}    # random slow phases, independent across workers
  # changes: [{at: 60 s, worker: w3, slowdown: 4, duration: 30 s}]

# energy: {computing: 10 W, waiting: 3 W, sent: 5 J/MB, received: 4 J/MB}    # per worker; or raspberry-pi-4

algorithms:
  - ssgd
  - fedavg: {local_steps: 10}           # hyperparameter overrides
  # A second configuration of the same algorithm needs a label:
  # - {use: fedavg, label: fedavg-50, local_steps: 50}

seeds: 1..3           # or a list: [1, 2, 3]

horizon:
  time: 120 s
  evaluate_every: 2 s
  target: 80 %        # target test accuracy; or {loss: 0.5}, {perplexity: 6}, {worst: 70%}

engine: virtual       # Mininet, tc and Linux TCP in virtual time; or sim, a network simulation
# fidelity: {goodput: 2 %}  # optional: tolerances of the network self-test (default: 0.1 ms RTT, 1% goodput)
# failures: {w3: 30 s}      # optional: hosts that crash during the run
# sim: {slow_start: false}  # optional, for the sim engine: do not model TCP slow start
