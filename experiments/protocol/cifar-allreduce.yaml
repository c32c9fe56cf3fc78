# How long does a step of custom/cifar.yaml take with all-reduce instead of SSGD's parameter server?
#
#   testbed run experiments/protocol/cifar-allreduce.yaml
#
# Only the times matter, so a small model sends the study's messages. Each run ends after 40 steps.

network: aws4-measured
workload: {data: digits, model: softmax, payload: resnet18, batch_size: 128, lr: 0.1}
compute: {step: 300 ms, slowdown: [1, 2, 3, 1, 1, 3, 2, 1]}
fair: false    # as this study ran: each algorithm follows its paper
algorithms: [ssgd, allreduce]
horizon: {rounds: 40, evaluate_every: 1 s, target: 70%}
engine: sim
