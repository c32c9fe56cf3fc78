# Does BBR help without tuned buffers, and do the results of link-speed.yaml hold in longer runs? This repeats two of
# its bandwidths at a 100 ms RTT for nine rounds instead of three, with both buffer settings for both CUBIC and BBR.
#
#   testbed run experiments/paper/link-speed-buffers.yaml

network: {preset: star, workers: 4, links: {bandwidth: 5 Gbit/s, rtt: 50 ms, queue: 100 ms}}

workload: {data: digits, model: softmax, batch_size: 8, lr: 0.02, payload: 123.4 MB}

compute: {step: 25.2 ms}

matrix:
  network.tcp:
    CUBIC stock: {congestion: cubic, buffer: default}
    CUBIC tuned: {congestion: cubic}
    BBR stock: {congestion: bbr, buffer: default}
    BBR tuned: {congestion: bbr}
  network.links.bandwidth: [1 Gbit/s, 5 Gbit/s]

algorithms: [{use: diloco, label: diloco-500, local_steps: 500}]

fidelity: {flows: 1}

horizon: {rounds: 9, time: 1 h, evaluate_every: 1 h, target: 99 %}
