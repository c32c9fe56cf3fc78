# Do fewer, longer rounds help on a low-bandwidth mesh of ten cloud regions with one parameter server?
#
#   testbed run experiments/mesh.yaml
#   testbed calibrate experiments/mesh.yaml     measures the error of the sim engine on this network

network: aws10-hundredth    # topologies/aws10-hundredth.yaml: measured RTTs, 1% of the measured bandwidth

workload: {data: fashion-mnist, model: mlp, batch_size: 32, lr: 0.1}

compute:
  step: 40 ms
  slowdown: {w4: 2, w7: 2, w9: 3}
  jitter: {lognormal: 0.1}

algorithms:
  - ssgd
  - fedavg: {local_steps: 10}

seeds: 1..3

horizon: {time: 200 s, evaluate_every: 2 s, target: 80 %}
