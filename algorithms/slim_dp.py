"""Slim-DP: synchronises only the most significant parameters and a random sample of the rest.

Sun, Chen, Bian, Liu, Liu: "Slim-DP: A Multi-Agent System for Communication-Efficient Distributed Deep Learning", AAMAS
2018 (arXiv:1709.09393).

    worker i:  x_i = x_i after one step;  send x_i[S];  x_i[S] = the server's x[S]
    server:    x[S] = the mean of all x_i[S]
    S:         the core plus a random explorer set, resampled in each round;  every q rounds, all parameters
               then reselect the core:  top-k of |x| + c |x - x at the previous selection|

Parameters outside S receive only local updates. All nodes draw S from a shared seed, so no indices are sent.

The overall scheme and the significance score, which combines parameter and gradient magnitudes, follow the paper. The
details are reconstructed.
"""

from dataclasses import dataclass, replace
from itertools import count
from typing import Annotated

import numpy as np
import numpy.typing as npt
from annotated_types import Ge, Gt, Le

from testbed.api import PLAIN_SGD, Algorithm, Node, Range, Traits, Vector, top_k, weighted_mean


@dataclass(frozen=True)
class Hyper:
    """Hyperparameters of Slim-DP."""

    share: Annotated[float, Gt(0), Le(1)] = 0.3
    """Fraction of the parameters sent per round."""
    core: Annotated[float, Gt(0), Le(1)] = 0.15
    """Fraction of the parameters in the core, which is selected by significance."""
    every: Annotated[int, Ge(1), Le(1_000_000)] = 20
    """q: number of rounds between full synchronisations."""
    changes: Annotated[float, Ge(0)] = 1.0
    """c: weight of the update magnitude in the significance score."""

    def __post_init__(self) -> None:
        if self.core > self.share:
            raise ValueError(f"core ({self.core}) must not exceed share ({self.share})")


class SlimDP(Algorithm[Hyper]):
    """Partial averaging of the most significant parameters and a random sample."""

    Hyper = Hyper
    roles = ("server",)
    reference = "Sun et al., Slim-DP, 2018, arXiv:1709.09393"
    family = "compression"
    status = "reconstructed"
    published = ("share", "core", "every", "changes")
    search_space = {"share": Range(0.15, 1.0)}
    core: npt.NDArray[np.integer]
    last: Vector
    """Model at the most recent core selection."""

    async def server(self, node: Node) -> None:
        model = node.initial_model()
        for version in count(1):
            indices = self.choose(model, version)
            messages = await node.gather("part", node.workers, version=version)
            model[indices] = weighted_mean([message.vector for message in messages])
            node.snapshot(model, version)
            await node.broadcast(node.workers, "part", model[indices], version=version)

    async def worker(self, node: Node) -> None:
        model = node.initial_model()
        for version in count(1):
            indices = self.choose(model, version)
            if (version - 1) % self.hyper.every == 0:  # the core was selected
                await node.charge_compression("top_k")
            model = await node.train(model, 1, reset=False)
            await node.send(node.server, "part", model[indices], version=version)
            model[indices] = (await node.recv("part", node.server)).vector

    def choose(self, model: Vector, version: int) -> npt.NDArray[np.integer]:
        """Return the index set S for a round. The core is reselected only when all replicas are identical."""
        hyper, size = self.hyper, len(model)
        if (version - 1) % hyper.every == 0:
            deltas = np.abs(model - self.last) if version > 1 else np.zeros_like(model)
            scores = np.abs(model) + np.float32(hyper.changes) * deltas
            self.core, self.last = top_k(scores, max(1, round(hyper.core * size)), chunk=size), model.copy()
        if version % hyper.every == 0:
            return np.arange(size)
        candidates = np.delete(np.arange(size), self.core)
        explorer_size = max(0, round(hyper.share * size) - len(self.core))
        explorer = np.random.default_rng(version).choice(candidates, explorer_size, replace=False)
        return np.concatenate([self.core, explorer])

    def get_traits(self) -> Traits:
        return replace(PLAIN_SGD, compression=("top_k",), needs_lr_agreement=False)
