# What helps when latency and packet loss prevent TCP from saturating fast links? This uses the setup of link-speed.yaml
# with a 100 ms RTT between workers, with and without 0.1% packet loss. It compares disabling slow start after idle,
# parallel streams, BBR, 4-bit quantisation and overlapping communication with computation.
#
#   testbed run experiments/paper/link-speed-remedies.yaml

network:
  preset: star
  workers: 4
  links: {bandwidth: 1 Gbit/s, rtt: 50 ms, queue: 100 ms}

workload: {data: fashion-mnist, model: softmax, batch_size: 8, lr: 0.02, payload: 123.4 MB}

compute: {step: 25.2 ms}

matrix:
  network.links.loss: {none: 0 %, 0.1 %: 0.05 %}
  network.tcp:
    cubic: {congestion: cubic}
    no slow start after idle: {slow_start_after_idle: false}
    4 streams: {streams: 4}
    16 streams: {streams: 16}
    bbr: {congestion: bbr}
  network.links.bandwidth: [200 Mbit/s, 1 Gbit/s, 5 Gbit/s]

algorithms:
  - {use: diloco, label: diloco-500, local_steps: 500}
  - {use: diloco, label: 4-bits, local_steps: 500, bits: 4}
  - {use: diloco, label: eager, local_steps: 500, eager: true}

horizon: {rounds: 2, time: 1 h, evaluate_every: 1 h, target: 99 %}
