"""Asynchronous federated optimisation: the server mixes in every model that arrives, with less weight the staler it is.

Xie, Koyejo, Gupta: "Asynchronous Federated Optimization", 2019 (arXiv:1903.03934), algorithm 1, where a worker's
next task begins as soon as its last one is mixed in, and no model is too stale to be used.

    server:    x_0, t = 0;  on (x_new, tau):  s = t - tau;  a = alpha * sigma(s)
               x_{t+1} = (1 - a) * x_t + a * x_new;  t <- t + 1;  send x_t to that worker
    worker:    x <- x_t;  H times:  x <- x - lr * (g(x) + rho * (x - x_t));  send (x, t)

    sigma:     constant    1
               polynomial  (s + 1)^-power
               hinge       1 where s <= grace, else 1 / (power * (s - grace) + 1)

The paper counts local epochs; here H counts steps. Each task starts with a momentum of zero.
"""

from dataclasses import dataclass
from typing import Annotated, Literal

import numpy as np
from annotated_types import Ge, Gt, Le

from testbed.api import Algorithm, Node, Vector


@dataclass(frozen=True)
class Hyper:
    """Hyper-parameters of FedAsync."""

    local_steps: Annotated[int, Ge(1), Le(1_000_000)] = 10
    """H: local steps of a task."""
    alpha: Annotated[float, Gt(0), Le(1)] = 0.6
    """Weight of a fresh model."""
    staleness: Literal["constant", "polynomial", "hinge"] = "polynomial"
    """sigma: how the weight falls with staleness."""
    power: Annotated[float, Ge(0)] | None = None
    """a in the paper: how fast the weight falls; by default 0.5 for polynomial and 10 for hinge."""
    grace: Annotated[int, Ge(0), Le(1_000_000)] = 4
    """b in the paper: staleness up to which a hinge keeps the full weight."""
    proximal: Annotated[float, Ge(0)] = 0.1
    """rho: how strongly local steps are pulled back to the model that they started from."""


class FedAsync(Algorithm[Hyper]):
    """Local models mixed into the server's one by one, weighted by staleness."""

    Hyper = Hyper
    roles = ("server",)
    reference = "Xie et al., Asynchronous Federated Optimization, 2019, arXiv:1903.03934"
    family = "asynchronous"
    status = "faithful"

    async def server(self, node: Node) -> None:
        model, version = node.initial_model(), 0
        await node.broadcast(node.workers, "model", model, version=version)
        while True:
            trained = await node.recv("trained")
            stale = version - trained.version  # s = t - tau
            weight = np.float32(self.hyper.alpha * self.sigma(stale))
            model += weight * (trained.vector - model)  # x_{t+1} = (1 - a) x_t + a x_new
            version += 1
            node.note("staleness", stale, trained.sender)
            node.note("weight", float(weight), trained.sender)
            node.snapshot(model, version)
            node.spawn(node.send(trained.sender, "model", model, version=version))

    def sigma(self, stale: int) -> float:
        power = self.hyper.power
        if self.hyper.staleness == "polynomial":
            return float((stale + 1) ** -(0.5 if power is None else power))
        if self.hyper.staleness == "hinge" and stale > self.hyper.grace:
            return 1 / ((10.0 if power is None else power) * (stale - self.hyper.grace) + 1)
        return 1.0

    async def worker(self, node: Node) -> None:
        while True:
            task = await node.recv("model", node.server)
            trained = await self.solve(node, task.vector)
            await node.send(node.server, "trained", trained, version=task.version)

    async def solve(self, node: Node, start: Vector) -> Vector:
        """Take a few steps on f(x) + rho/2 |x - x_t|^2."""
        if not self.hyper.proximal:
            return await node.train(start, self.hyper.local_steps)
        model, optimiser = start.copy(), node.optimiser()
        for _ in range(self.hyper.local_steps):
            gradient = await node.gradient(model)
            pull_back = np.float32(self.hyper.proximal) * (model - start)
            optimiser.step(model, gradient.vector + pull_back, node.lr)  # x <- x - lr (g(x) + rho (x - x_t))
        return model
