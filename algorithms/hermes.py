"""Hermes: a worker keeps its model to itself until its loss has clearly fallen.

Basani, Vivek, Krishna, Paul: "When Less is More: Achieving Faster Convergence in Distributed Edge Machine Learning",
HiPC 2024 (arXiv:2410.20495), and its public code.

    worker i:  a task:  H_i local steps on its own w, with the mean loss L_w
               z = (L_w - mean) / deviation, over the losses of its last 10 tasks
               z <= a:  send (w, L_w);  w = the server's x;  forget the losses
               else:    go on with w;  from the 5th time in a row on:  a = 0.9 a
    server:    x = (x / L + w / L_w) / (1 / L + 1 / L_w);  L = L_w;  send x to that worker
               H_i times the median time of a task / that of the worker, if that is an outlier

An outlier is more than 1.5 times the distance of the quartiles away from them. n losses have no z below -sqrt(n - 1),
so at first at most every third task is sent. As the threshold never gets stricter again, it may become every second.

The code compares losses on test data, which workers here have none of, and sizes mini-batches for outliers, too. It
sends sums of gradients, which for sums that match is the same mean of models.
"""

from dataclasses import dataclass
from math import inf
from typing import Annotated

import numpy as np
from annotated_types import Ge, Le

from testbed.api import Algorithm, Node, Vector, weighted_mean


@dataclass(frozen=True)
class Hyper:
    """Hyper-parameters of Hermes."""

    local_steps: Annotated[int, Ge(1), Le(1_000_000)] = 10
    """H: local steps of a task at the start."""
    threshold: float = -1.3
    """a at the start: how many deviations the loss must be below its mean."""
    window: Annotated[int, Ge(2), Le(10_000)] = 10
    """Losses that are compared."""
    patience: Annotated[int, Ge(1), Le(1_000_000)] = 5
    """Tasks without a message after which the threshold gets closer to 0."""


class Hermes(Algorithm[Hyper]):
    """Local steps without a word, until there is progress to report."""

    Hyper = Hyper
    roles = ("server",)
    reference = "Basani et al., When Less is More, 2024, arXiv:2410.20495"
    family = "asynchronous"
    status = "reconstructed"

    async def server(self, node: Node) -> None:
        model, loss, version, times = node.initial_model(), inf, 0, dict[str, float]()
        while True:
            pushed = await node.recv("model")
            new, steps = max(pushed.meta["loss"], 1e-12), pushed.meta["steps"]
            model, loss = weighted_mean([model, pushed.vector], [1 / loss, 1 / new]), new
            node.note("staleness", version - pushed.version, pushed.sender)
            version += 1
            node.snapshot(model, version)
            seconds = times[pushed.sender] = pushed.meta["seconds"]
            low, middle, high = np.percentile(list(times.values()), (25, 50, 75))
            if not low - 1.5 * (high - low) <= seconds <= high + 1.5 * (high - low):
                steps = max(1, round(steps * middle / seconds))
            node.spawn(node.send(pushed.sender, "model", model, version=version, meta={"steps": steps}))

    async def worker(self, node: Node) -> None:
        model, version, steps = node.initial_model(), 0, self.hyper.local_steps
        threshold, misses, losses = self.hyper.threshold, 0, list[float]()
        while True:
            began = node.now()
            model, loss = await self.task(node, model, steps)
            losses = [*losses, loss][-self.hyper.window :]
            if loss - np.mean(losses) <= threshold * np.std(losses) and len(losses) > 1:
                meta = {"loss": loss, "steps": steps, "seconds": node.now() - began}
                await node.send(node.server, "model", model, version=version, meta=meta)
                answer = await node.recv("model", node.server)
                model, version, steps = answer.vector, answer.version, answer.meta["steps"]
                misses, losses = 0, []
            else:
                misses += 1
                if misses >= self.hyper.patience:
                    threshold *= 0.9

    async def task(self, node: Node, model: Vector, steps: int) -> tuple[Vector, float]:
        """Return the model after local steps, and their mean loss."""
        model, optimiser, total = model.copy(), node.optimiser(), 0.0
        for _ in range(steps):
            gradient = await node.gradient(model)
            optimiser.step(model, gradient.vector, node.lr)
            total += gradient.loss
        return model, total / steps
