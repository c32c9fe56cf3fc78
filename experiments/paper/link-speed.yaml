# How much bandwidth does DiLoCo need for 50% to 99% compute utilisation? Four workers synchronise a 31M-parameter model
# every 1, 32, 128 or 500 steps. A path between workers crosses two links, so each link has half the RTT and packet loss
# given in the matrix labels. Only timing matters, so a small proxy model is trained.
#
#   testbed run experiments/paper/link-speed.yaml

network:
  preset: star
  workers: 4
  links: {bandwidth: 1 Gbit/s, rtt: 0 ms, queue: 100 ms}

workload: {data: fashion-mnist, model: softmax, batch_size: 8, lr: 0.02, payload: 123.4 MB}

compute: {step: 25.2 ms}

matrix:
  network.links:
    0 ms: {rtt: 0 ms, queue: 100 ms}
    100 ms: {rtt: 50 ms, queue: 100 ms}
    100 ms and 0.1 % lost: {rtt: 50 ms, loss: 0.05 %, queue: 100 ms}
    20 ms: {rtt: 10 ms, queue: 100 ms}
    200 ms: {rtt: 100 ms, queue: 100 ms}
  network.links.bandwidth: [50 Mbit/s, 200 Mbit/s, 1 Gbit/s, 5 Gbit/s, 20 Gbit/s, 100 Gbit/s]

algorithms:
  - {use: diloco, label: diloco-1, local_steps: 1}
  - {use: diloco, label: diloco-32, local_steps: 32}
  - {use: diloco, label: diloco-128, local_steps: 128}
  - {use: diloco, label: diloco-500, local_steps: 500}

fidelity: {goodput: 2 %}    # bursts affect the measurement at 100 Gbit/s

horizon: {rounds: 3, time: 1 h, evaluate_every: 1 h, target: 99 %}
