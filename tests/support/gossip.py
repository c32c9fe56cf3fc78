"""Helpers for testing gossip averaging in isolation from optimisation."""

from typing import Any

import numpy as np

from testbed.api import Algorithm, Gradient, Node, Vector
from tests.support.quadratic import Quadratic, Reference

FINAL_VERSION = 10**6
"""Version of the final snapshot, taken after all messages in flight have arrived."""


class ConstantGradient(Quadratic):
    """Objective with a constant gradient per worker, so that applied updates can be counted."""

    def __init__(self, workers: int, strength: float = 1.0) -> None:
        super().__init__(workers)
        self.direction = strength * np.random.default_rng(7).normal(size=(workers, self.dimension))

    def exact_grad(self, model: Reference, rank: int) -> Reference:
        return self.direction[rank]


def with_perturbed_init(cls: type[Algorithm[Any]], steps: int, drain_time: float = 30.0) -> type[Algorithm[Any]]:
    """Subclass an algorithm so that workers start from different models and stop computing after `steps` steps."""

    class Variant(cls):  # type: ignore[misc, valid-type]
        async def worker(self, node: Node) -> None:
            num_steps, gradient, initial = 0, node.gradient, perturb(node.initial_model(), node.rank)

            async def limited_gradient(model: Vector, **settings: Any) -> Gradient:
                nonlocal num_steps
                if num_steps == steps:
                    await node.sleep(drain_time)
                    node.snapshot(model, FINAL_VERSION)
                    await node.sleep(1e9)
                num_steps += 1
                return await gradient(model, **settings)

            node.gradient = limited_gradient  # type: ignore[method-assign]
            node.initial_model = initial.copy  # type: ignore[method-assign, assignment]
            await super().worker(node)

    Variant.Hyper, Variant.roles = cls.Hyper, cls.roles
    return Variant


def perturb(initial: Vector, rank: int) -> Vector:
    """Return a worker's randomly perturbed initial model."""
    return initial + np.random.default_rng(100 + rank).normal(size=len(initial)).astype(np.float32)
