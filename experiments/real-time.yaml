# Do the virtual and live engines agree? This experiment is small enough to run in real time on any machine.
#
#   testbed run experiments/real-time.yaml                  a few seconds
#   testbed run --engine live experiments/real-time.yaml    40 s per algorithm
#   python benchmarks/agreement.py                          runs and compares both
#
# The setup is insensitive to timing noise: TCP keeps its window while idle, and queues hold an entire message.
# Otherwise, one packet delayed by a millisecond could change transfer times for the rest of the run, on either engine.

network:
  preset: star
  workers: 3
  links:
    - {bandwidth: 8 Mbit/s, rtt: 20 ms, queue: 100 kB}
    - {bandwidth: 4 Mbit/s, rtt: 50 ms, queue: 100 kB}
    - {bandwidth: 4 Mbit/s, rtt: 100 ms, queue: 100 kB}
  tcp: {slow_start_after_idle: false}

workload: {data: digits, model: mlp, batch_size: 32, lr: 0.2, payload: 60 kB}

compute:
  step: 200 ms
  slowdown: [1, 1.5, 2]
  jitter: {lognormal: 0.1}

algorithms:
  - ssgd
  - asgd
  - fedavg: {local_steps: 3}

seeds: [1]

horizon: {time: 40 s, evaluate_every: 0.5 s, target: {loss: 1}}
