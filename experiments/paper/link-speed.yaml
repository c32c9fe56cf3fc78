# How much bandwidth does DiLoCo need with stock socket buffers, with tuned buffers and with BBR? Four workers synchronise
# a 31M-parameter model every 500 steps. A path between workers crosses two links, so each link has half the RTT given
# in the matrix labels. Only timing matters, so a small proxy model is trained. link-speed-loss.yaml adds packet loss.
#
#   testbed run experiments/paper/link-speed.yaml

network:
  preset: star
  workers: 4
  links: {bandwidth: 1 Gbit/s, rtt: 50 ms, queue: 100 ms}

workload: {data: digits, model: softmax, batch_size: 8, lr: 0.02, payload: 123.4 MB}

compute: {step: 25.2 ms}

matrix:
  network.links.rtt: {20 ms: 10 ms, 100 ms: 50 ms}
  network.tcp:             # tuned buffers, the testbed's default, are four times the bandwidth-delay product
    CUBIC stock: {congestion: cubic, buffer: default}
    CUBIC tuned: {congestion: cubic}
    BBR tuned: {congestion: bbr}
  network.links.bandwidth: [200 Mbit/s, 1 Gbit/s, 2 Gbit/s, 5 Gbit/s, 100 Gbit/s]

algorithms: [{use: diloco, label: diloco-500, local_steps: 500}]

fidelity: {goodput: 2 %, flows: 1}    # bursts affect the measurement at 100 Gbit/s

horizon: {rounds: 3, time: 1 h, evaluate_every: 1 h, target: 99 %}
