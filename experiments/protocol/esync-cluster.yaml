# Is ESync 7 times faster than SSGD on the cluster of its preprint?
#
#   testbed run experiments/protocol/esync-cluster.yaml
#
# Four GPUs take 0.03 s per step, and two CPUs take 3.5 s. Gigabit Ethernet is an assumption. The preprint trains
# ResNet-18; these runs train an MLP and send messages of ResNet-18's size.

network:
  preset: star
  workers: 6
  links: {bandwidth: 10 Gbit/s, rtt: 0.4 ms}
  lan: {bandwidth: 1 Gbit/s, delay: 50 us}

workload: {data: fashion-mnist-small, model: mlp, batch_size: 64, lr: 0.032, payload: resnet18}

compute: {step: 30 ms, slowdown: [1, 1, 1, 1, 117, 117]}

fair: false    # as this study ran: each algorithm follows its paper
algorithms: [ssgd, {esync: {slack: 0.5}}]

seeds: 11..13

horizon: {time: 150 min, evaluate_every: 5 s, target: 80%, until_target: true}

engine: sim
sim: {model: flow, slow_start: false}
