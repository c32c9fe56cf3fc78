"""FedProx: federated averaging in which slow workers take fewer local steps, and nobody strays far.

Li, Sahu, Zaheer, Sanjabi, Talwalkar, Smith: "Federated Optimization in Heterogeneous Networks", MLSys 2020
(arXiv:1812.06127).

    worker i:  w = x;  H_i times:  w = w - lr * (g(w) + rho * (w - x));  send w
    server:    x = sum_i p_i w_i,  where p_i is worker i's share of all samples

The paper lets slow workers stop early. Here H_i = H times a worker's speed in the last round / that of the fastest.

Then whoever takes more steps pulls x further towards its own data. `normalise: true` is FedNova (Wang, Liu, Liang,
Joshi, Poor 2020, arXiv:2007.07481), where all gradients of a worker together count as one:

    server:    x = x + a * sum_i p_i (w_i - x) / a_i,  a = sum_i p_i a_i
               a_i = how far w_i would have come from 0 if all gradients had been 1

Without momentum and rho, a_i is lr times the number of steps.
"""

from dataclasses import dataclass
from itertools import count
from typing import Annotated

import numpy as np
from annotated_types import Ge, Le

from testbed.api import Algorithm, Message, Node, Vector, weighted_mean


@dataclass(frozen=True)
class Hyper:
    """Hyper-parameters of FedProx."""

    local_steps: Annotated[int, Ge(1), Le(1_000_000)] = 10
    """H: local steps of the fastest worker in a round."""
    proximal: Annotated[float, Ge(0)] = 0.1
    """rho: how strongly local steps are pulled back to the model that they started from."""
    partial: bool = True
    """Whether slow workers take fewer steps."""
    normalise: bool = False
    """Whether a worker's change counts the same however many steps it took (FedNova)."""


class FedProx(Algorithm[Hyper]):
    """As many local steps as a worker has time for, near the common model."""

    Hyper = Hyper
    roles = ("server",)
    reference = "Li et al., Federated Optimization in Heterogeneous Networks, 2020, arXiv:1812.06127"
    family = "local steps"
    status = "faithful"

    async def server(self, node: Node) -> None:
        model, steps = node.initial_model(), [self.hyper.local_steps] * len(node.workers)
        for version in count():
            await node.broadcast(node.workers, "model", model, version=version, meta={"steps": steps})
            trained = await node.gather("trained", node.workers, version=version)
            model = self.mean(model, trained)
            node.snapshot(model, version + 1)
            if self.hyper.partial:
                speeds = [message.meta["speed"] for message in trained]
                steps = [max(1, round(self.hyper.local_steps * speed / max(speeds))) for speed in speeds]

    def mean(self, model: Vector, trained: list[Message]) -> Vector:
        """Return the next model of all."""
        samples = [message.meta["samples"] for message in trained]
        if not self.hyper.normalise:
            return weighted_mean([message.vector for message in trained], samples)
        ways = [message.meta["way"] for message in trained]
        changes = [(message.vector - model) / np.float32(way) for message, way in zip(trained, ways, strict=True)]
        return model + np.float32(np.average(ways, weights=samples)) * weighted_mean(changes, samples)

    async def worker(self, node: Node) -> None:
        rho = np.float32(self.hyper.proximal)
        while True:
            pulled = await node.recv("model", node.server)
            began, steps = node.now(), pulled.meta["steps"][node.rank]
            model, optimiser = pulled.vector.copy(), node.optimiser()
            way, along = np.zeros(1, np.float32), node.optimiser()  # the same steps where all gradients are 1
            for _ in range(steps):
                gradient = await node.gradient(model)
                optimiser.step(model, gradient.vector + rho * (model - pulled.vector), node.lr)
                along.step(way, 1 + rho * way, node.lr)
            node.note("steps", steps)
            meta = {"samples": node.samples, "speed": steps / (node.now() - began), "way": float(-way[0])}
            await node.send(node.server, "trained", model, version=pulled.version, meta=meta)
