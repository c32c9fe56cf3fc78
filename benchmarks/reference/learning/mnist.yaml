# The MNIST recipe in ../measurements.yaml. A round takes just over a second, so each is evaluated.
network: {preset: star, workers: 100, links: {bandwidth: 1 Gbit/s, rtt: 1 ms}}
workload: {data: mnist, model: ./mnist_model.py:build, batch_size: 10, lr: 0.05, partition: iid}
compute: {step: 17 ms}
algorithms: [{fedavg: {fraction: 0.1, local_epochs: 1}}]
fair: false
horizon: {rounds: 55, time: 100 s, evaluate_every: 1 s, target: 97%}
seeds: [1, 2]
engine: sim
