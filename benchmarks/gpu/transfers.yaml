# A task that is small enough for the stand-in GPU.
network: {preset: star, workers: 4, links: {bandwidth: 1000 Mbit/s, rtt: 10 ms}}
workload: {data: digits, model: mlp, batch_size: 8, lr: 0.02, momentum: 0.5, weight_decay: 0.0005}
compute: {step: 50 ms}
algorithms: [nbsync, netmax, fedavg, adpsgd, ssgd, {diloco: {local_steps: 10}}, allreduce]
horizon: {time: 1.2 s}
torch: {device: cuda}
engine: sim
