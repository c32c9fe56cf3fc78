# Which algorithms tolerate stragglers? Eight workers on a fast network, with step times that differ by up to 10x.
#
#   testbed run experiments/slow-worker.yaml
#
# With a barrier at every step, SSGD and Allreduce-SGD run at the speed of the slowest worker. ESync adapts the number
# of local steps to the straggler, and asynchronous methods do not wait for it.

network:
  preset: star
  workers: 8
  links: {bandwidth: 1 Gbit/s, rtt: 4 ms}

workload: {data: fashion-mnist, model: mlp, batch_size: 32, lr: 0.1}

compute:
  step: 100 ms
  slowdown: [1, 1, 1, 2, 2, 4, 7, 10]
  jitter: {lognormal: 0.1}

algorithms:
  - ssgd
  - allreduce
  - fedavg: {local_steps: 10}
  - esync: {query: pipelined}
  - nbsync
  - asgd
  - ssp
  - fedasync: {local_steps: 10}
  - adpsgd
  - prague
  - netmax: {period: 20}

seeds: 1..3

horizon: {time: 120 s, evaluate_every: 2 s, target: 80 %}
