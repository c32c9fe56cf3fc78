# How do NBSync, NetMax, FedAvg, AD-PSGD and SSGD compare in Docker containers, in real time?
#
#   docker compose build testbed
#   sudo .venv/bin/testbed run experiments/docker.yaml
#
# Small enough for two cores, and not tuned. The links only limit bandwidth, so that any kernel can run it. If yours has
# netem (`testbed doctor live`), add latency: {bandwidth: 8 Mbit/s, rtt: 40 ms}.

network:
  preset: star
  workers: 4
  links:
    - {bandwidth: 20 Mbit/s, rtt: 0 ms}
    - {bandwidth: 10 Mbit/s, rtt: 0 ms}
    - {bandwidth: 8 Mbit/s, rtt: 0 ms}
    - {bandwidth: 4 Mbit/s, rtt: 0 ms}

workers:
  container: {image: wan-testbed, cpus: 0.5, memory: 1 GB}

workload: {data: digits, model: softmax, batch_size: 32, lr: 0.1, partition: {classes: 5}, payload: 30 kB}

compute:
  step: 100 ms
  slowdown: [1, 1, 1.5, 2]

algorithms:
  - nbsync
  - netmax: {period: 2}
  - fedavg: {local_steps: 5}
  - adpsgd
  - ssgd
  - local

horizon: {time: 30 s, evaluate_every: 0.5 s, target: 80 %, sustain: 3, score: workers, until_target: true}

engine: live
