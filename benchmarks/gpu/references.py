"""The tasks of the GPU benchmark without the testbed. Each function trains, and returns its number of steps."""

import asyncio

import tasks
import torch
from torch import nn
from torch.nn.functional import cross_entropy

from testbed.spec.run import RunSpec

type Shard = tuple[torch.Tensor, torch.Tensor]
"""The images and the labels of a client."""


def train_with_loader(run: RunSpec, net: nn.Module, data: torch.utils.data.Dataset) -> int:
    """Train for an epoch of SGD, and read the batches in this process."""
    workload = run.workload
    optimiser = torch.optim.SGD(net.parameters(), workload.lr, workload.momentum, weight_decay=workload.weight_decay)
    loader = torch.utils.data.DataLoader(data, workload.batch_size, shuffle=True, drop_last=True, pin_memory=True)
    for batch in loader:
        inputs, labels = (tensor.to(run.torch.device, non_blocking=True) for tensor in batch)
        optimiser.zero_grad()
        cross_entropy(net(inputs), labels).backward()
        optimiser.step()
    return len(loader)


def load_shards(run: RunSpec) -> list[Shard]:
    """Return the data of all clients, on the device."""
    x, y, _, _ = (tensor.to(run.torch.device) for tensor in tasks.load_tensors().values())
    num_clients = len(run.network.workers)
    return list(zip(x.chunk(num_clients), y.chunk(num_clients), strict=True))


def _count_sampled(run: RunSpec) -> int:
    return round(run.algorithm.traits.client_fraction * len(run.network.workers))


def _count_steps(run: RunSpec, shards: list[Shard], rounds: int) -> int:
    return rounds * _count_sampled(run) * len(shards[0][1]) // run.workload.batch_size


def federate_in_loop(run: RunSpec, net: nn.Module, shards: list[Shard], rounds: int) -> int:
    """Run FedAvg as a plain loop."""
    parameters = list(net.parameters())
    optimiser = torch.optim.SGD(parameters, run.workload.lr)
    for _ in range(rounds):
        start = [parameter.detach().clone() for parameter in parameters]
        mean = [torch.zeros_like(parameter) for parameter in parameters]
        for client in torch.randperm(len(shards))[: _count_sampled(run)].tolist():
            with torch.no_grad():
                torch._foreach_copy_(parameters, start)
            for inputs, labels in zip(*(part.split(run.workload.batch_size) for part in shards[client]), strict=True):
                optimiser.zero_grad()
                cross_entropy(net(inputs), labels).backward()
                optimiser.step()
            with torch.no_grad():
                torch._foreach_add_(mean, parameters, alpha=1 / _count_sampled(run))
        with torch.no_grad():
            torch._foreach_copy_(parameters, mean)
    return _count_steps(run, shards, rounds)


def federate_in_pfl(run: RunSpec, net: nn.Module, shards: list[Shard], rounds: int) -> int:
    """Run FedAvg in Apple's pfl, which is optional."""
    from pfl.aggregate.simulate import SimulatedBackend
    from pfl.algorithm import FederatedAveraging, NNAlgorithmParams
    from pfl.data import FederatedDataset, get_user_sampler
    from pfl.data.dataset import Dataset
    from pfl.hyperparam import NNEvalHyperParams, NNTrainHyperParams
    from pfl.metrics import Weighted
    from pfl.model.pytorch import PyTorchModel

    sampler = get_user_sampler("random", list(range(len(shards))))
    clients = FederatedDataset(lambda user: Dataset(shards[user]), sampler)
    net.loss = lambda inputs, labels: cross_entropy(net.train()(inputs), labels)
    net.metrics = lambda inputs, labels: {"samples": Weighted(len(labels), 1)}
    workload = run.workload
    asyncio.set_event_loop(asyncio.new_event_loop())  # pfl expects one, which Python does not create
    FederatedAveraging().run(
        NNAlgorithmParams(
            central_num_iterations=rounds,
            evaluation_frequency=10**6,
            train_cohort_size=_count_sampled(run),
            val_cohort_size=0,
        ),
        SimulatedBackend(training_data=clients, val_data=None),
        PyTorchModel(net, torch.optim.SGD, torch.optim.SGD(net.parameters(), 1.0)),
        NNTrainHyperParams(local_num_epochs=1, local_learning_rate=workload.lr, local_batch_size=workload.batch_size),
        NNEvalHyperParams(local_batch_size=1000),
        send_metrics_to_platform=False,
    )
    return _count_steps(run, shards, rounds)
