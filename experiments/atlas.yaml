# Which algorithm reaches its target first on which network?
#
#   make atlas                     takes hours on two cores; resumes if interrupted
#   testbed atlas --add my_idea    takes minutes; ranks my_idea.py against the others
#
# Eight networks and three training tasks. The payload is the size of ResNet-18 (44.7 MB), or 2 MB on residential links.
# All hyperparameters except the learning rate are defaults. The five fastest algorithms in tuning advance to emulation.

network: {preset: star, workers: 8, links: {bandwidth: 10 Gbit/s, rtt: 1 ms}}

workload: {data: fashion-mnist, model: softmax, batch_size: 32, lr: 0.05, payload: resnet18, scale: 1/150}

compute: {step: 200 ms, jitter: {lognormal: 0.1}}

matrix:
  network:
    equal LAN: {network.links.bandwidth: 10 Gbit/s}
    unequal workers: {"compute.slowdown": [1, 1, 1, 2, 2, 3, 4, 5]}
    slow WAN: {network.links: {bandwidth: 155 Mbit/s, rtt: 60 ms}}
    slow WAN, unequal workers:
      network.links: {bandwidth: 155 Mbit/s, rtt: 60 ms}
      compute.slowdown: [1, 1, 1, 2, 2, 3, 4, 5]
    a moving slow link:
      tune.seeds: [1001, 1002, 1003]    # each seed slows down different links
      network:
        preset: mesh
        workers: 8
        link: {bandwidth: 1 Gbit/s, rtt: 1 ms}
        events: [{every: 1 min, slowdown: [2, 100]}]
    ten regions: {network: aws10, "workload.scale": 1/150}
    home lines: {network: homes, "workload.payload": 2 MB, "workload.scale": 1/8}
    racks: {network: netmax-racks, "tune.seeds": [1001, 1002, 1003]}
  training:
    convex: {workload.model: softmax, horizon.target: 82 %}
    convolutional: {workload.model: lenet, workload.batch_size: 16, horizon.target: 70 %, horizon.evaluate_every: 3 s}
    unlike data: {workload.model: mlp, workload.partition: {dirichlet: 0.3}, horizon.target: 80 %}

algorithms:
  - acco
  - adpsgd
  - adpsgd_pull
  - allreduce
  - asgd
  - async_diloco
  - colearning
  - decoupled_diloco
  - demo
  - dga
  - dgc
  - diloco
  - divshare
  - dpsgd
  - dse_sgd
  - esync
  - fair_asgd
  - fedasync
  - fedavg
  - fedbuff
  - fedprox
  - groups_in_turn
  - gssp
  - halos
  - hermes
  - hips
  - hop
  - lb_bsp
  - nbsync
  - netmax: {period: 10}
  - noloco
  - overlap_fedavg
  - overlap_local_sgd
  - powersgd
  - prague
  - scaffold
  - sgp
  - sharded_ssgd
  - slim_dp
  - sparseloco
  - ssgd
  - ssp
  - streaming_diloco

tune: {lr: [0.05, 0.2, 0.5], seeds: [1001], validation: 5 %, finalists: 5}

seeds: 1..3

horizon: {time: 15 min, samples: 300000, evaluate_every: 2 s, target: 80 %, until_target: true}
