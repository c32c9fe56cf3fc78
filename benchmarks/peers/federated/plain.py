"""FedAvg as a plain PyTorch loop: plain.py MODEL ROUNDS."""

import sys

import task
import torch

x, y, _, _ = task.load().values()
net = getattr(task, sys.argv[1])()
parameters = list(net.parameters())
optimiser = torch.optim.SGD(parameters, task.LR)
for _ in range(int(sys.argv[2])):
    start = [parameter.detach().clone() for parameter in parameters]
    mean = [torch.zeros_like(parameter) for parameter in parameters]
    for client in torch.randperm(task.NUM_CLIENTS)[: task.NUM_SAMPLED].tolist():
        with torch.no_grad():
            torch._foreach_copy_(parameters, start)
        for row in range(task.CLIENT_SIZE * client, task.CLIENT_SIZE * (client + 1), task.BATCH_SIZE):
            rows = slice(row, row + task.BATCH_SIZE)
            optimiser.zero_grad()
            torch.nn.functional.cross_entropy(net(x[rows]), y[rows]).backward()
            optimiser.step()
        with torch.no_grad():
            torch._foreach_add_(mean, parameters, alpha=1 / task.NUM_SAMPLED)
    with torch.no_grad():
        torch._foreach_copy_(parameters, mean)
