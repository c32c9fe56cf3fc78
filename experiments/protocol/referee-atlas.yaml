# Do three leaders of the atlas stay ahead on new seeds, against retuned challengers?
#
# The first algorithm of each configuration is the leader, with the settings that the atlas selected. The challengers
# were chosen from about ten settings per configuration, by test accuracy on seed 7. Their settings lie outside the
# search space of the atlas. The leaders received no such search, except for one setting of SSGD.

network: {preset: star, workers: 8, links: {bandwidth: 1 Gbit/s, rtt: 1 ms}}

workload: {data: digits, model: mlp, batch_size: 16, lr: 0.1, partition: {dirichlet: 0.3}}

compute:
  step: 50 ms
  jitter: {lognormal: 0.1}
  compression: {quantisation: 500 MB/s, top_k: 300 MB/s, low_rank: 1 GB/s, dct: 200 MB/s}
  aggregation: 5 GB/s

engine: sim

matrix:
  configuration:
    LAN with stragglers, fashion-softmax:
      network: {preset: star, workers: 8, links: {bandwidth: 1 Gbit/s, rtt: 1 ms}, lan: {bandwidth: 1 Gbit/s}}
      compute.slowdown: [1, 1, 1, 1, 2, 2, 3, 4]
      workload: {data: fashion-mnist-small, model: softmax, batch_size: 128, lr: 0.1, partition: {dirichlet: 0.3}}
      horizon.evaluate_every: 125 ms
      horizon.target: 80%
      algorithms:
        - lb_bsp: {lr: 0.107, sgd_momentum: 0.9}
        - {use: ssgd, label: ssgd-retuned, lr: 0.25, sgd_momentum: 0.85, quorum: 2}
        - {use: ssgd, label: ssgd-backup, lr: 0.2, sgd_momentum: 0.87, quorum: 6, timeout: 0}
    slow WAN, fashion-softmax:
      network: {preset: star, workers: 8, links: {bandwidth: 2 Mbit/s, rtt: 60 ms}, lan: {bandwidth: 8 Mbit/s}}
      workload: {data: fashion-mnist-small, model: softmax, batch_size: 128, lr: 0.1, partition: {dirichlet: 0.3}}
      horizon.evaluate_every: 125 ms
      horizon.target: 80%
      algorithms:
        - ssgd: {lr: 0.107, sgd_momentum: 0.9, quorum: 2}
        - {use: ssgd, label: ssgd-retuned, lr: 0.25, sgd_momentum: 0.85, quorum: 2}
        - {use: sparseloco, label: sparseloco-retuned, lr: 0.2, sgd_momentum: 0.85,
           local_steps: 1, entries: 600, outer_lr: 1.0, mean: all, decay: 1}
    moving slow link, digits:
      network:
        preset: mesh
        workers: 8
        link: {bandwidth: 10 Mbit/s, rtt: 10 ms}
        lan: {bandwidth: 40 Mbit/s}
        events: [{every: 1 s, slowdown: [2, 100]}]
      workload.data: digits
      algorithms:
        - dgc: {lr: 0.644, sgd_momentum: 0.0, share: 0.0422, beta: 0.5, momentum: global}
        - {use: sparseloco, label: sparseloco-retuned, lr: 0.4, sgd_momentum: 0.5,
           local_steps: 2, entries: 400, outer_lr: 2.2, mean: all}

seeds: 11..15

horizon: {time: 30 s, evaluate_every: 75 ms, target: 95%, sustain: 3, score: workers, until_target: true}
