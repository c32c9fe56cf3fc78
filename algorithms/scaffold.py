"""SCAFFOLD: each local step is corrected by how a worker's gradients differ from everybody's.

Karimireddy, Kale, Mohri, Reddi, Stich, Suresh: "SCAFFOLD: Stochastic Controlled Averaging for Federated Learning",
ICML 2020 (arXiv:1910.06378), algorithm 1 with option II, where all workers take part in every round.

    worker i:  y = x;  K times:  y = y - e (g(y) - c_i + c);  c_i = the mean of these K gradients;  send (y, c_i)
    server:    x = mean of all y;  c = mean of all c_i;  send (x, c)

So workers with unequal data no longer pull x away from the optimum, for twice the traffic of `fedavg`.

With a `momentum` m, local steps also lean on the direction G that all took in the last round. That is SCAFFOLD-M, or
FedAvg-M with `control: false`, which costs no traffic (Cheng, Huang, Wu, Yuan 2024, arXiv:2306.16504):

    worker i:  y = y - e ((1 - m) (g(y) - c_i + c) + m G),  G = (x of the round before - x) / (e K)

Of the workload's optimiser, only weight decay is used. Under AdamW it shrinks y in every step and stays out of c and G.
"""

from dataclasses import dataclass
from itertools import count
from typing import Annotated

import numpy as np
from annotated_types import Ge, Le, Lt

from testbed.api import Algorithm, Node, weighted_mean


@dataclass(frozen=True)
class Hyper:
    """Hyper-parameters of SCAFFOLD."""

    local_steps: Annotated[int, Ge(1), Le(1_000_000)] = 10
    """K: local steps in a round."""
    control: bool = True
    """Whether gradients are corrected."""
    momentum: Annotated[float, Ge(0), Lt(1)] = 0.0
    """m: how much of a local step is the last common direction."""


class SCAFFOLD(Algorithm[Hyper]):
    """Local steps that stay with the others' where data differ."""

    Hyper = Hyper
    roles = ("server",)
    reference = "Karimireddy et al., SCAFFOLD, 2020, arXiv:1910.06378"
    family = "local steps"
    status = "faithful"

    async def server(self, node: Node) -> None:
        size = len(node.initial_model())
        for version in count(1):
            pushed = await node.gather("own", node.workers, version=version)
            mean = weighted_mean([message.vector for message in pushed])  # x, and c behind it
            node.snapshot(mean[:size], version)
            await node.broadcast(node.workers, "mean", mean, version=version)

    async def worker(self, node: Node) -> None:
        steps, m, fresh = self.hyper.local_steps, np.float32(self.hyper.momentum), np.float32(1 - self.hyper.momentum)
        x = node.initial_model()
        own = common = direction = np.zeros_like(x)  # c_i, c and G
        for version in count(1):
            e, y, total = np.float32(node.lr), x.copy(), np.zeros_like(x)
            decay = node.optimiser().decay_factor(node.lr)
            for _ in range(steps):
                gradient = (await node.gradient(y)).vector
                y = decay * y - e * (fresh * (gradient - own + common) + m * direction)
                total += gradient
            if self.hyper.control:
                own = total / np.float32(steps)
            await node.send(node.server, "own", np.append(y, own) if self.hyper.control else y, version=version)
            mean = (await node.recv("mean", node.server)).vector
            x *= decay**steps  # keeps weight decay out of G
            before, x = x, mean[: len(x)]
            direction = (before - x) / (e * np.float32(steps))
            if self.hyper.control:
                common = mean[len(x) :]
