# What does the loss of a worker cost a torchrun job? w3 is down from 15 s to 45 s. The elastic job continues with two
# workers and takes w3 back when it returns; the fixed-size job waits for it. Both resume from their latest checkpoint.
network: {preset: star, workers: 3, links: {bandwidth: 20 Mbit/s, rtt: 40 ms}}
compute: {step: 400 ms}
failures: {w3: {at: 15 s, duration: 30 s, kind: crash}}
programs:
  elastic:
    run: torchrun --nnodes 2:3 elastic.py
    env: &torchrun # torchrun reads the defaults of its options from the PET_ variables
      PET_MAX_RESTARTS: 5
      PET_RDZV_BACKEND: c10d
      PET_RDZV_ENDPOINT: w1
      PET_RDZV_CONF: last_call_timeout=2,keep_alive_interval=2
      TORCH_DISABLE_SHARE_RDZV_TCP_STORE: 1 # otherwise a new node waits for an address that the others do not publish
  fixed-size: {run: torchrun --nnodes 3 elastic.py, env: *torchrun}
horizon: {time: 120 s, evaluate_every: 1 s, target: 85%}
