# Do congestion control and queue size change the ranking? A small, unscaled model runs over links with a
# bandwidth-delay product of 250 kB. All algorithms use the same untuned learning rate.
#
#   testbed run experiments/paper/transport.yaml

network:
  preset: star
  workers: 8
  links: {bandwidth: 20 Mbit/s, rtt: 100 ms}

workload: {data: fashion-mnist, model: mlp, batch_size: 32, lr: 0.1}

compute:
  step: 100 ms
  slowdown: [1, 1, 1, 2, 2, 3, 4, 5]
  jitter: {lognormal: 0.1}

matrix:
  network.tcp.congestion: [cubic, bbr]
  network.links.queue: [60 kB, 1 MB]

algorithms:
  - nbsync
  - ssgd
  - fedavg: {local_steps: 10}
  - fedasync: {local_steps: 10}
  - esync: {query: pipelined}

seeds: 1..3

horizon: {time: 100 s, evaluate_every: 1 s, target: 80 %, until_target: true}
