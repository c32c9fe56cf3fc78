# The task of task.py, on a simulated network. rounds.py sets the model and the number of rounds.
network: {preset: star, workers: 1000, links: {bandwidth: 20 Mbit/s, rtt: 40 ms}}
workload: {data: ./task.py:load, model: ./task.py:mlp, batch_size: 10, lr: 0.1}
compute: {step: 20 ms}
algorithms: [{fedavg: {fraction: 0.05, local_epochs: 1}}]
horizon: {rounds: 60, evaluate_every: 30 s}
torch: {processes: 1}
engine: sim
