# Flower and DDP, beside the built-in algorithms that they correspond to. Round 0 marks the end of a program's start-up.
network:
  sites: {lisbon: {hosts: [w1]}, zurich: {hosts: [server, w2]}, kyoto: {hosts: [w3]}}
  links:
    - {between: [lisbon, zurich], bandwidth: 50 Mbit/s, rtt: 38 ms}
    - {between: [lisbon, kyoto], bandwidth: 10 Mbit/s, rtt: 262 ms}
    - {between: [zurich, kyoto], bandwidth: 10 Mbit/s, rtt: 243 ms}
  server: server
workload: {data: ./ddp.py:load, model: ./ddp.py:build, batch_size: 200, lr: 0.02}
compute: {step: 200 ms}
algorithms: [{fedavg: {local_steps: 10}}, allreduce]
fair: false    # Flower's clients download the initial model too
programs:
  ddp: torchrun ddp.py
  flower:
    - run: flower-superlink --insecure --host 0.0.0.0 --disable-runtime-dependency-installation
      on: server
      service: true
    - run: flower-supernode --insecure --superlink server:8000 --node-config "site={rank}"
      after: 5 s
      service: true
    - {run: sh submit.sh, on: server, after: 5 s}
horizon: {time: 150 s, evaluate_every: 0.5 s, target: 90%}
