# How much do the results of link-speed.yaml owe to enlarged socket buffers?
#
#   testbed run experiments/paper/link-speed-buffers.yaml
#
# One point of that sweep (500 local steps, 5 Gbit/s, 100 ms between workers, CUBIC), also with stock Linux limits.

network: {preset: star, workers: 4, links: {bandwidth: 5 Gbit/s, rtt: 50 ms, queue: 100 ms}}

workload: {data: digits, model: softmax, batch_size: 8, lr: 0.02, payload: 123.4 MB}

compute: {step: 25.2 ms}

matrix:
  network.tcp:
    enlarged: {congestion: cubic}
    stock: {congestion: cubic, buffer: default}

algorithms: [{diloco: {local_steps: 500}}]

fidelity: {flows: 1}

horizon: {rounds: 3, time: 1 h, evaluate_every: 1 h, target: 99 %}
