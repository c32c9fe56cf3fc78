"""Peers that begin apart and stop after some steps, so that what averaging alone does can be seen."""

from __future__ import annotations

from typing import Any

import numpy as np

from testbed.api import Algorithm, Gradient, Node, Vector
from tests.support.quadratic import Quadratic, Reference

SETTLED = 10**6
"""the version of what a peer shows when all that was under way has come"""


class Pushed(Quadratic):
    """Each worker's gradient is the same everywhere, so that what was applied can be counted."""

    def __init__(self, workers: int, strength: float = 1.0) -> None:
        super().__init__(workers)
        self.direction = strength * np.random.default_rng(7).normal(size=(workers, self.dimension))

    def slope(self, model: Reference, rank: int) -> Reference:
        return self.direction[rank]


def apart(kind: type[Algorithm[Any]], steps: int, quiet: float = 30.0) -> type[Algorithm[Any]]:
    """The algorithm with models of its own at the start, which ends its computing after so many steps."""

    class Apart(kind):  # type: ignore[misc, valid-type]
        async def worker(self, node: Node) -> None:
            taken, gradient, initial = 0, node.gradient, start(node.initial_model(), node.rank)

            async def limited(model: Vector, **settings: Any) -> Gradient:
                nonlocal taken
                if taken == steps:
                    await node.sleep(quiet)
                    node.snapshot(model, SETTLED)
                    await node.sleep(1e9)
                taken += 1
                return await gradient(model, **settings)

            node.gradient = limited  # type: ignore[method-assign]
            node.initial_model = initial.copy  # type: ignore[method-assign, assignment]
            await super().worker(node)

    Apart.Hyper, Apart.roles = kind.Hyper, kind.roles
    return Apart


def start(initial: Vector, rank: int) -> Vector:
    """Where a worker begins."""
    return initial + np.random.default_rng(100 + rank).normal(size=len(initial)).astype(np.float32)
