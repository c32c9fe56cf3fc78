# Three hospitals train a readmission classifier. Each CSV file stays at the site that it is named after.
# The records are synthetic; make_sites.py writes them.
network:
  sites:
    oslo: {hosts: [server, w1]}
    lima: {hosts: [w2]}
    pune: {hosts: [w3]}
  links:
    - {between: [oslo, lima], bandwidth: 20 Mbit/s, rtt: 200 ms}
    - {between: [oslo, pune], bandwidth: 5 Mbit/s, rtt: 150 ms}
  server: server
workload:
  data: {files: ./sites, label: readmitted, drop: [patient], one_hot: [smoker]}
  normalise: true
  model: mlp
  metrics: [f1]
  batch_size: 16
  lr: 0.05
  save_model: true
compute: {step: 20 ms}
algorithms: [fedavg, ssgd]
seeds: 1..3
horizon: {time: 30 s, evaluate_every: 1 s, target: {auc: 0.85}}
