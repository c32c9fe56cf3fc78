# Which algorithm reaches its target first on which network?
#
#   make atlas                     takes about an hour on two cores; resumes if interrupted
#   testbed atlas --add my_idea    takes minutes; ranks my_idea.py against the others
#
# Six networks and two tasks, under the protocol in docs/methodology.md. Messages have the size of the trained model.
# docs/atlas.md and both commands cover `digits` on three networks: the LAN, the slow WAN and the moving slow link.

network: {preset: star, workers: 8, links: {bandwidth: 1 Gbit/s, rtt: 1 ms}}

workload: {data: digits, model: mlp, batch_size: 16, lr: 0.1, partition: {dirichlet: 0.3}}

compute:
  step: 50 ms
  jitter: {lognormal: 0.1}
  compression: {quantisation: 500 MB/s, top_k: 300 MB/s, low_rank: 1 GB/s, dct: 200 MB/s}
  aggregation: 5 GB/s

matrix:
  network:
    LAN with stragglers:
      network: {preset: star, workers: 8, links: {bandwidth: 1 Gbit/s, rtt: 1 ms}, lan: {bandwidth: 1 Gbit/s}}
      compute.slowdown: [1, 1, 1, 1, 2, 2, 3, 4]
    slow WAN:
      network: {preset: star, workers: 8, links: {bandwidth: 2 Mbit/s, rtt: 60 ms}, lan: {bandwidth: 8 Mbit/s}}
    ten regions: {network: aws10}
    residential links: {network: homes}
    moving slow link:
      network:
        preset: mesh
        workers: 8
        link: {bandwidth: 10 Mbit/s, rtt: 10 ms}
        lan: {bandwidth: 40 Mbit/s}
        events: [{every: 1 s, slowdown: [2, 100]}]
    churn:
      network: {preset: star, workers: 8, links: {bandwidth: 20 Mbit/s, rtt: 40 ms}, lan: {bandwidth: 80 Mbit/s}}
      failures: {workers: {mttf: 8 s, mttr: 1 s}}
  task:
    digits: {workload.data: digits}
    fashion-softmax:
      workload: {data: fashion-mnist-small, model: softmax, batch_size: 128, lr: 0.1, partition: {dirichlet: 0.3}}
      horizon.evaluate_every: 125 ms
      horizon.target: 80%
      tune.validation: 10%

# A quorum lets a round end without the workers that have crashed. It has no effect on the other networks.
algorithms:
  - acco
  - adpsgd
  - adpsgd_pull
  - allreduce: {quorum: 2, chunks: 1}
  - asgd
  - async_diloco
  - clustered_fl: {quorum: 2}
  - colearning
  - decoupled_diloco
  - demo
  - dga
  - dgc
  - diloco: {quorum: 2}
  - divshare
  - dpsgd
  - dse_sgd
  - esync
  - fair_asgd
  - fedasync
  - fedavg: {quorum: 2}
  - fedbuff
  - fedprox: {quorum: 2}
  - groups_in_turn
  - gssp
  - halos
  - hermes
  - hips
  - hop
  - lb_bsp
  - nbsync: {quorum: 2}
  - netmax
  - noloco
  - overlap_fedavg: {quorum: 2}
  - overlap_local_sgd
  - planned_gossip
  - powersgd
  - prague
  - rmfl: {quorum: 2}
  - scaffold: {quorum: 2}
  - sgp
  - sharded_ssgd
  - slim_dp
  - sparseloco
  - ssgd: {quorum: 2}
  - ssp
  - streaming_diloco
  - {use: nbsync, label: nbsync-extended, quorum: 2}    # this project's variants
  - {use: netmax, label: netmax-extended, unequal_rates: true}
  - local: {lr: 0.1, sgd_momentum: 0.5}    # protocol/control.yaml tunes the control

tune:
  trials: 12
  effective_lr: {min: 0.1, max: 1.5}
  validation: 20%
  space:
    "*": {local_steps: {min: 2, max: 32}}    # the targets take about 100 steps
    netmax: {period: {min: 0.5, max: 10}}    # the runs are much shorter than its default period
    netmax-extended: {period: {min: 0.5, max: 10}}
    nbsync-extended: {server_lr: {min: 0.25, max: 2}, n_max: [0, 20, 100]}
    demo: {lr: {min: 0.0005, max: 0.02}}     # sign descent
  finalists: 5
  keep: [nbsync, netmax, fedavg, adpsgd, ssgd]

seeds: 1..8

horizon: {time: 30 s, evaluate_every: 75 ms, target: 95%, sustain: 3, score: workers, until_target: true}
