# The CIFAR-10 task of pfl's paper: in each round, 50 of 1,000 clients take five steps of ten images.
network: {preset: star, workers: 1000, links: {bandwidth: 20 Mbit/s, rtt: 40 ms}}
workload: {data: ./tasks.py:load_tensors, model: ./tasks.py:cnn, batch_size: 10, lr: 0.1}
compute: {step: 20 ms}
algorithms: [{fedavg: {fraction: 0.05, local_epochs: 1}}]
horizon: {rounds: 12}
torch: {device: cuda}
engine: sim
