# link-speed.yaml with a 100 ms RTT and 0.1% random packet loss between workers, half of it on each of the two links.
#
#   testbed run experiments/paper/link-speed-loss.yaml

network:
  preset: star
  workers: 4
  links: {bandwidth: 1 Gbit/s, rtt: 50 ms, loss: 0.05 %, queue: 100 ms}

workload: {data: digits, model: softmax, batch_size: 8, lr: 0.02, payload: 123.4 MB}

compute: {step: 25.2 ms}

matrix:
  network.tcp:
    CUBIC stock: {congestion: cubic, buffer: default}
    CUBIC tuned: {congestion: cubic}
    BBR tuned: {congestion: bbr}
  network.links.bandwidth: [200 Mbit/s, 1 Gbit/s, 5 Gbit/s]

algorithms: [{use: diloco, label: diloco-500, local_steps: 500}]

seeds: 1..3

fidelity: {flows: 1}

horizon: {rounds: 3, time: 1 h, evaluate_every: 1 h, target: 99 %}
