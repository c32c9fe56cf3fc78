"""Hermes: workers push their model only after a significant decrease in loss.

Basani, Vivek, Krishna, Paul: "When Less is More: Achieving Faster Convergence in Distributed Edge Machine Learning",
HiPC 2024 (arXiv:2410.20495), and its reference code.

    worker i:  each round:  H_i local steps on w, with mean loss L_w
               z = z-score of L_w among the last 10 losses
               z <= a:  send (w, L_w);  receive w = x;  clear the loss history
               else:    keep w;  after 5 or more consecutive misses:  a = 0.9 a
    server:    x = (x / L + w / L_w) / (1 / L + 1 / L_w);  L = L_w;  send x to that worker
               if the round time t_i is an outlier:  H_i = H_i * median(t) / t_i

An outlier is more than 1.5 interquartile ranges outside the quartiles. With n losses, z >= -sqrt(n - 1), so initially a
worker pushes at most every third round. The threshold is only ever relaxed, so this can become every second round.

The reference code uses the test loss, which workers cannot access here, and also adapts the batch size of outliers.
It sends accumulated gradients, which is equivalent to averaging the corresponding models.
"""

from dataclasses import dataclass, replace
from math import inf
from typing import Annotated

import numpy as np
from annotated_types import Ge, Le

from testbed.api import PLAIN_SGD, Algorithm, EpochOptions, Node, Range, Traits, Vector, weighted_mean


@dataclass(frozen=True)
class Hyper(EpochOptions):
    """Hyperparameters of Hermes."""

    local_steps: Annotated[int, Ge(1), Le(1_000_000)] = 10
    """H: initial number of local steps per round."""
    threshold: float = -1.3
    """a: initial z-score threshold for pushing an update."""
    window: Annotated[int, Ge(2), Le(10_000)] = 10
    """Length of the loss history."""
    patience: Annotated[int, Ge(1), Le(1_000_000)] = 5
    """Number of rounds without a push after which the threshold is relaxed."""


class Hermes(Algorithm[Hyper]):
    """Asynchronous local SGD that pushes only after a significant decrease in loss."""

    Hyper = Hyper
    roles = ("server",)
    reference = "Basani et al., When Less is More, 2024, arXiv:2410.20495"
    family = "asynchronous"
    status = "reconstructed"
    published = ("local_steps", "threshold", "window", "patience")
    search_space = {"local_steps": Range(2, 200), "patience": Range(1, 10)}

    async def server(self, node: Node) -> None:
        model, loss, version, times = node.initial_model(), inf, 0, dict[str, float]()
        while True:
            update = await node.recv("model")
            worker_loss, steps = max(update.meta["loss"], 1e-12), update.meta["steps"]
            model, loss = weighted_mean([model, update.vector], [1 / loss, 1 / worker_loss]), worker_loss
            node.log("staleness", version - update.version, update.sender)
            version += 1
            node.snapshot(model, version, average={update.sender: (update.vector, 1 / worker_loss)})
            round_time = times[update.sender] = update.meta["seconds"]
            q1, median, q3 = np.percentile(list(times.values()), (25, 50, 75))
            if not q1 - 1.5 * (q3 - q1) <= round_time <= q3 + 1.5 * (q3 - q1):
                steps = max(1, round(steps * median / round_time))
            node.spawn(node.send(update.sender, "model", model, version=version, meta={"steps": steps}))

    async def worker(self, node: Node) -> None:
        model, version, steps = node.initial_model(), 0, self.hyper.local_steps
        threshold, misses, losses = self.hyper.threshold, 0, list[float]()
        while True:
            start = node.now()
            model, loss = await self.task(node, model, steps)
            losses = [*losses, loss][-self.hyper.window :]
            if loss - np.mean(losses) <= threshold * np.std(losses) and len(losses) > 1:
                meta = {"loss": loss, "steps": steps, "seconds": node.now() - start}
                await node.send(node.server, "model", model, version=version, meta=meta)
                reply = await node.recv("model", node.server)
                model, version, steps = reply.vector, reply.version, reply.meta["steps"]
                misses, losses = 0, []
            else:
                misses += 1
                if misses >= self.hyper.patience:
                    threshold *= 0.9

    async def task(self, node: Node, model: Vector, steps: int) -> tuple[Vector, float]:
        """Return the model after local steps, and their mean loss."""
        model, optimiser, total_loss = model.copy(), node.optimiser(), 0.0
        for _ in range(steps):
            gradient = await node.gradient(model)
            optimiser.step(model, gradient.vector, node.lr)
            total_loss += gradient.loss
        return model, total_loss / steps

    def get_traits(self) -> Traits:
        return replace(
            PLAIN_SGD,
            resets_optimiser=True,
            has_stale_updates=True,
            supplies_average=True,
            rounds="data_dependent",
            needs_lr_agreement=False,
        )
