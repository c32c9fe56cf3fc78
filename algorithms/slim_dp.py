"""Slim-DP: at each step only the most significant part of the model travels, and a random part of the rest.

Sun, Chen, Bian, Liu, Liu: "Slim-DP: A Multi-Agent System for Communication-Efficient Distributed Deep Learning", AAMAS
2018 (arXiv:1709.09393).

    worker i:  x_i = x_i after one step;  send x_i[S];  x_i[S] = the server's x[S]
    server:    x[S] = the mean of all x_i[S]
    S:         the core, and others that are drawn anew for each round;  after every q rounds, all
               the core is then chosen anew:  where |x| + c |x - x when it was last chosen| is largest

So a worker follows its own gradients wherever it hears nothing from the others. Everybody draws the same S, so no
message says what is in it.

Known are the idea, and that significance combines a number and its gradient. The rest is reconstructed.
"""

from dataclasses import dataclass
from itertools import count
from typing import Annotated

import numpy as np
import numpy.typing as npt
from annotated_types import Ge, Gt, Le

from testbed.api import Algorithm, Node, Vector, largest, weighted_mean


@dataclass(frozen=True)
class Hyper:
    """Hyper-parameters of Slim-DP."""

    share: Annotated[float, Gt(0), Le(1)] = 0.3
    """The share of the model that travels."""
    core: Annotated[float, Gt(0), Le(1)] = 0.15
    """The share of the model that travels because it is the most significant."""
    every: Annotated[int, Ge(1), Le(1_000_000)] = 20
    """q: rounds after which the whole model travels."""
    changes: Annotated[float, Ge(0)] = 1.0
    """c: how much a change counts beside the number itself."""

    def __post_init__(self) -> None:
        if self.core > self.share:
            raise ValueError(f"core {self.core} must be part of share {self.share}")


class SlimDP(Algorithm[Hyper]):
    """Averages of what matters most in the model, and of a random sample."""

    Hyper = Hyper
    roles = ("server",)
    reference = "Sun et al., Slim-DP, 2018, arXiv:1709.09393"
    family = "compression"
    status = "reconstructed"
    core: npt.NDArray[np.integer]
    last: Vector
    """the model when the core was chosen"""

    async def server(self, node: Node) -> None:
        model = node.initial_model()
        for version in count(1):
            chosen = self.choose(model, version)
            pushed = await node.gather("part", node.workers, version=version)
            model[chosen] = weighted_mean([message.vector for message in pushed])
            node.snapshot(model, version)
            await node.broadcast(node.workers, "part", model[chosen], version=version)

    async def worker(self, node: Node) -> None:
        model = node.initial_model()
        for version in count(1):
            chosen = self.choose(model, version)
            if (version - 1) % self.hyper.every == 0:  # the core was selected
                await node.charge_compression("top_k")
            model = await node.train(model, 1, reset=False)
            await node.send(node.server, "part", model[chosen], version=version)
            model[chosen] = (await node.recv("part", node.server)).vector

    def choose(self, model: Vector, version: int) -> npt.NDArray[np.integer]:
        """Return S of a round. When it chooses the core, all nodes have the same model."""
        hyper, size = self.hyper, len(model)
        if (version - 1) % hyper.every == 0:
            changes = np.abs(model - self.last) if version > 1 else np.zeros_like(model)
            worth = np.abs(model) + np.float32(hyper.changes) * changes
            self.core, self.last = largest(worth, max(1, round(hyper.core * size)), chunk=size), model.copy()
        if version % hyper.every == 0:
            return np.arange(size)
        others = np.delete(np.arange(size), self.core)
        more = max(0, round(hyper.share * size) - len(self.core))
        drawn = np.random.default_rng(version).choice(others, more, replace=False)
        return np.concatenate([self.core, drawn])
