# What else helps CUBIC on a path with a 100 ms RTT, with and without 0.1% packet loss? Each mitigation is one change to
# the setup of link-speed.yaml and link-speed-loss.yaml, which provide the baselines.
#
#   testbed run experiments/paper/link-speed-remedies.yaml

network:
  preset: star
  workers: 4
  links: {bandwidth: 1 Gbit/s, rtt: 50 ms, queue: 100 ms}

workload: {data: digits, model: softmax, batch_size: 8, lr: 0.02, payload: 123.4 MB}

compute: {step: 25.2 ms}

matrix:
  loss:                    # only packet loss is random
    none: {network.links.loss: 0 %, seeds: 1}
    0.1 %: {network.links.loss: 0.05 %, seeds: 1..3}
  mitigation:
    16 streams stock: {network.tcp: {streams: 16, buffer: default}}
    no slow start after idle: {network.tcp: {slow_start_after_idle: false}}
    4 bits: {"algorithms[0].bits": 4}
    eager: {"algorithms[0].eager": true}
  network.links.bandwidth: [1 Gbit/s, 5 Gbit/s]

algorithms: [{use: diloco, label: diloco-500, local_steps: 500}]

fidelity: {flows: 1}

horizon: {rounds: 3, time: 1 h, evaluate_every: 1 h, target: 99 %}
