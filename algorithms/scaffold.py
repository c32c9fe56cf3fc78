"""SCAFFOLD: local SGD with control variates that correct client drift on non-IID data.

Karimireddy, Kale, Mohri, Reddi, Stich, Suresh: "SCAFFOLD: Stochastic Controlled Averaging for Federated Learning",
ICML 2020 (arXiv:1910.06378), algorithm 1 with option II.

    worker i:  y = x;  K times:  y = y - eta (g(y) - c_i + c);  c_i = the mean of these K gradients;  send (y, c_i)
    server:    x = mean of the round's y;  c = mean of the latest c_i of all workers;  send (x, c) to a random sample

Sending the control variates c_i and c doubles the traffic of `fedavg`.

`momentum` mixes the previous round's global direction G into each local step. This gives SCAFFOLD-M or, with
`control: false`, FedAvg-M, which needs no extra traffic (Cheng, Huang, Wu, Yuan 2024, arXiv:2306.16504):

    worker i:  y = y - eta ((1 - m) (g(y) - c_i + c) + m G),  G = (x_prev - x) / (eta K)

The workload's optimiser contributes only weight decay. AdamW's decay is applied to y and excluded from c and G.

With `timeout` or `quorum` (extensions), x is the mean over the workers whose updates arrive in time. So is c, unless
`fraction` is below 1. A worker that has missed rounds uses their mean direction as G.
"""

from dataclasses import dataclass, replace
from itertools import count
from typing import Annotated

import numpy as np
from annotated_types import Ge, Le, Lt

from testbed.api import (
    PLAIN_SGD,
    Algorithm,
    EpochOptions,
    Node,
    Range,
    RoundOptions,
    Rounds,
    SamplingOptions,
    Traits,
    UpdateRuleOptions,
    Vector,
    recv_latest,
    select_clients,
    weighted_mean,
)


@dataclass(frozen=True)
class Hyper(RoundOptions, UpdateRuleOptions, SamplingOptions, EpochOptions):
    """Hyperparameters of SCAFFOLD."""

    local_steps: Annotated[int, Ge(1), Le(1_000_000)] = 10
    """K: local steps per round."""
    control: bool = True
    """Whether to use control variates."""
    momentum: Annotated[float, Ge(0), Lt(1)] = 0.0
    """m: weight of the previous global direction in a local step."""


class SCAFFOLD(Algorithm[Hyper]):
    """Local SGD with control variates that correct client drift on non-IID data."""

    Hyper = Hyper
    roles = ("server",)
    reference = "Karimireddy et al., SCAFFOLD, 2020, arXiv:1910.06378"
    family = "local steps"
    status = "faithful"
    published = ("local_steps", "fraction")
    search_space = {"local_steps": Range(2, 200)}
    extension_space = {"momentum": (0.0, 0.5, 0.9)}
    fault_tolerance = "quorum"

    async def server(self, node: Node) -> None:
        x, rounds, clients = node.initial_model(), Rounds(node, self.hyper), select_clients(node, self.hyper)
        control_size = len(x) if self.hyper.control else 0
        mean = np.pad(x, (0, control_size))  # concatenation of x and c
        controls: dict[str, Vector] = {}
        if self.hyper.fraction < 1:
            await rounds.broadcast(clients, "mean", mean, version=0)
        else:  # all workers begin unasked
            rounds.offer(clients, "mean", mean, version=0)
        for version in count(1):
            messages = await rounds.gather("own", clients, version=version)
            mean = weighted_mean([message.vector for message in messages])
            if self.hyper.fraction < 1:  # c_i is 0 until worker i is sampled
                controls |= {message.sender: message.vector[len(x) :] for message in messages}
                mean[len(x) :] = sum(controls.values()) / np.float32(len(node.workers))
            node.snapshot(mean[: len(x)], version)
            clients = select_clients(node, self.hyper)
            await rounds.broadcast(clients, "mean", mean, version=version)

    async def worker(self, node: Node) -> None:
        steps, m, beta = self.hyper.local_steps, np.float32(self.hyper.momentum), np.float32(1 - self.hyper.momentum)
        x = node.initial_model()
        c_i = c = direction = np.zeros_like(x)  # control variates and G
        version = 0
        if node.restarted or self.hyper.fraction < 1:
            message = await recv_latest(node, "mean", node.server)
            x, version = message.vector[: len(x)], message.version
            c = message.vector[len(x) :] if self.hyper.control else c
            c_i = c if node.restarted else c_i  # no correction until c_i is known again
        while True:
            optimiser, rates = node.optimiser(), []
            y, grad_sum = x.copy(), np.zeros_like(x)
            for _ in range(steps):
                gradient = (await node.gradient(y)).vector
                lr = node.lr
                decay = optimiser.decay_factor(lr, gradient=gradient)
                y = decay * y - np.float32(lr) * (beta * (gradient - c_i + c) + m * direction)
                grad_sum += gradient
                rates.append(lr)
            eta = np.float32(np.mean(rates))
            if self.hyper.control:
                c_i = grad_sum / np.float32(steps)
            await node.send(node.server, "own", np.append(y, c_i) if self.hyper.control else y, version=version + 1)
            message = await recv_latest(node, "mean", node.server)
            mean, num_rounds, version = message.vector, message.version - version, message.version
            x *= decay ** (steps * num_rounds)  # keeps weight decay out of G
            previous, x = x, mean[: len(x)]
            direction = (previous - x) / (eta * np.float32(steps * max(num_rounds, 1)))
            if self.hyper.control:
                c = mean[len(x) :]

    def get_traits(self) -> Traits:
        return replace(PLAIN_SGD, rounds="periodic", needs_lr_agreement=False)
