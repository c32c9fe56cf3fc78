# Are the rounds of nbsync-grid.yaml as long with the scaled payload as at full size, and on both engines?
#
#   testbed run experiments/protocol/nbsync-scale.yaml
#   testbed run experiments/protocol/nbsync-scale.yaml --engine sim --only scale=1/200

network:
  preset: star
  workers: 8
  links: {bandwidth: 155 Mbit/s, rtt: 30 ms}
  lan: {bandwidth: 10 Gbit/s, delay: 50 us, queue: 50 ms}
  tcp: {slow_start_after_idle: false}

workload: {data: fashion-mnist-small, model: mlp, batch_size: 64, lr: 0.05, payload: resnet18, scale: 1}

compute: {step: 200 ms, slowdown: [1, 1, 1, 2, 2, 3, 4, 5], jitter: {lognormal: 0.1}, aggregation: 5 GB/s}

matrix:
  network.links.bandwidth: [50 Mbit/s, 155 Mbit/s, 500 Mbit/s]
  workload.scale: [1, 1/200]

fair: false    # as this study ran: each algorithm follows its paper
# SSGD's rounds are almost entirely communication, so its error bounds that of FedAvg and ESync.
algorithms: [nbsync, ssgd]

fidelity: {flows: 1}

horizon: {time: 10 min, rounds: 8, evaluate_every: 1 min, target: 99%}
