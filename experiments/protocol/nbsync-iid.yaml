# Does NBSync's claim hold on IID data, which its paper may have used? This is one configuration of nbsync-grid.yaml.
#
#   testbed run experiments/protocol/nbsync-iid.yaml
#
# On IID data, workers that never communicate reach the grid's target, so this one is higher.

network:
  preset: star
  workers: 8
  links: {bandwidth: 155 Mbit/s, rtt: 30 ms}
  lan: {bandwidth: 10 Gbit/s, delay: 50 us, queue: 50 ms}
  tcp: {slow_start_after_idle: false}

workload: {data: fashion-mnist-small, model: mlp, batch_size: 64, lr: 0.1, payload: resnet18, scale: 1/200}

compute: {step: 200 ms, slowdown: [1, 1, 1, 2, 2, 3, 4, 5], jitter: {lognormal: 0.1}, aggregation: 5 GB/s}

matrix:
  workload.partition: [iid]

fair: false    # as this study ran: each algorithm follows its paper
algorithms: [nbsync, ssgd, fedavg, fedasync, {esync: {query: pipelined}}, local]

tune: {trials: 12, effective_lr: {min: 0.1, max: 1.5}, validation: 20%, target: 85.5%}

seeds: 1..5

horizon: {time: 20 min, evaluate_every: 3 s, target: 84%, sustain: 3, until_target: true}

engine: sim
