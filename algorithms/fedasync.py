"""FedAsync: asynchronous federated optimisation with staleness-weighted mixing.

Xie, Koyejo, Gupta: "Asynchronous Federated Optimization", 2019 (arXiv:1903.03934), algorithm 1, with unbounded
staleness. A worker starts its next task as soon as its previous update has been applied.

    server:    x_0, t = 0;  on (x_new, tau):  s = t - tau;  a = alpha * sigma(s)
               x_{t+1} = (1 - a) * x_t + a * x_new;  t <- t + 1;  send x_t to that worker
    worker:    x <- x_t;  H times:  x <- x - lr * (g(x) + rho * (x - x_t));  send (x, t)

    sigma:     constant    1
               polynomial  (s + 1)^-power
               hinge       1 if s <= grace, else 1 / (power * (s - grace) + 1)

H counts steps rather than the paper's epochs. Local momentum is reset for each task.
"""

from dataclasses import dataclass
from typing import Annotated, Literal

import numpy as np
from annotated_types import Ge, Gt, Le

from testbed.api import Algorithm, Node, Vector, serve_model


@dataclass(frozen=True)
class Hyper:
    """Hyperparameters of FedAsync."""

    local_steps: Annotated[int, Ge(1), Le(1_000_000)] = 10
    """H: local steps per update."""
    alpha: Annotated[float, Gt(0), Le(1)] = 0.6
    """Mixing weight at zero staleness."""
    staleness: Literal["constant", "polynomial", "hinge"] = "polynomial"
    """sigma: staleness function."""
    power: Annotated[float, Ge(0)] | None = None
    """Decay parameter of sigma (a in the paper); defaults to 0.5 for polynomial and 10 for hinge."""
    grace: Annotated[int, Ge(0), Le(1_000_000)] = 4
    """Staleness threshold of the hinge function (b in the paper)."""
    proximal: Annotated[float, Ge(0)] = 0.1
    """rho: weight of the proximal term."""


class FedAsync(Algorithm[Hyper]):
    """Asynchronous federated learning with staleness-weighted mixing."""

    Hyper = Hyper
    roles = ("server",)
    reference = "Xie et al., Asynchronous Federated Optimization, 2019, arXiv:1903.03934"
    family = "asynchronous"
    status = "faithful"
    fault_tolerance = "full"

    async def server(self, node: Node) -> None:
        model, version = node.initial_model(), 0
        await serve_model(node, "model", lambda: (model, version))
        while True:
            update = await node.recv("trained")
            staleness = version - update.version  # s = t - tau
            weight = np.float32(self.hyper.alpha * self.sigma(staleness))
            model += weight * (update.vector - model)  # x_{t+1} = (1 - a) x_t + a x_new
            version += 1
            node.log("staleness", staleness, update.sender)
            node.log("weight", float(weight), update.sender)
            node.snapshot(model, version)
            node.post(update.sender, "model", model, version=version)

    def sigma(self, staleness: int) -> float:
        """Evaluate the staleness function."""
        power = self.hyper.power
        if self.hyper.staleness == "polynomial":
            return float((staleness + 1) ** -(0.5 if power is None else power))
        if self.hyper.staleness == "hinge" and staleness > self.hyper.grace:
            return 1 / ((10.0 if power is None else power) * (staleness - self.hyper.grace) + 1)
        return 1.0

    async def worker(self, node: Node) -> None:
        while True:
            task = await node.recv("model", node.server)
            local_model = await self.solve(node, task.vector)
            await node.send(node.server, "trained", local_model, version=task.version)

    async def solve(self, node: Node, global_model: Vector) -> Vector:
        """Take H steps on f(x) + rho/2 |x - x_t|^2."""
        if not self.hyper.proximal:
            return await node.train(global_model, self.hyper.local_steps)
        model, optimiser = global_model.copy(), node.optimiser()
        for _ in range(self.hyper.local_steps):
            gradient = await node.gradient(model)
            proximal = np.float32(self.hyper.proximal) * (model - global_model)
            optimiser.step(model, gradient.vector + proximal, node.lr)  # x <- x - lr (g(x) + rho (x - x_t))
        return model
