"""Co-learning: model averaging with a cyclical learning rate and an increasing synchronisation period.

Mi, Xu, Feng, Wang, Zhang, Zheng, Chen, Lan: "Collaborative Deep Learning Across Multiple Data Centers", Science China
Information Sciences 63, 2020 (arXiv:1810.06877).

    worker i:  w = x;  for t = 0 ... T - 1:  w = w - lr(t) * g(w),  lr(t) = lr * low^(t / T)
               x' = the mean of all w, by an all-reduce;  if |x' - x| < eps |x|:  T = 2 T;  x = x'

The learning rate decays within each round and then restarts. T counts steps rather than the paper's epochs. Both rules
and their constants are reconstructed. Long rounds cause client drift on non-IID data; limit them with `most_steps`.
"""

from dataclasses import dataclass, replace
from itertools import count
from typing import Annotated

import numpy as np
from annotated_types import Ge, Gt, Le

from testbed.api import PLAIN_SGD, Algorithm, EpochOptions, Node, Range, Traits


@dataclass(frozen=True)
class Hyper(EpochOptions):
    """Hyperparameters of co-learning."""

    local_steps: Annotated[int, Ge(1), Le(1_000_000)] = 10
    """Initial value of T, the number of local steps per round."""
    most_steps: Annotated[int, Ge(1), Le(1_000_000)] = 500
    """Upper bound on T."""
    settled: Annotated[float, Ge(0)] = 0.01
    """eps: relative change of the global model below which T doubles."""
    low: Annotated[float, Gt(0), Le(1)] = 0.25
    """Learning rate multiplier at the end of a round."""


class CoLearning(Algorithm[Hyper]):
    """Local SGD with a cyclical learning rate and an increasing averaging period."""

    Hyper = Hyper
    reference = "Mi et al., Collaborative Deep Learning Across Multiple Data Centers, 2020, arXiv:1810.06877"
    family = "local steps"
    status = "reconstructed"
    published = ("local_steps", "settled", "low")
    search_space = {"local_steps": Range(2, 200)}

    async def worker(self, node: Node) -> None:
        hyper, steps, global_model = self.hyper, self.hyper.local_steps, node.initial_model()
        for version in count(1):
            model, optimiser = global_model.copy(), node.optimiser()
            for step in range(steps):
                gradient = await node.gradient(model)
                optimiser.step(model, gradient.vector, node.lr * hyper.low ** (step / steps))
            node.log("steps", steps)
            previous, total = global_model, await node.all_reduce(node.workers, f"models {version}", model)
            global_model = total / np.float32(len(node.workers))
            if np.linalg.norm(global_model - previous) < hyper.settled * np.linalg.norm(previous):
                steps = max(steps, min(2 * steps, hyper.most_steps))  # in the same round on all workers
            if node.rank == 0:
                node.snapshot(global_model, version)

    def get_traits(self) -> Traits:
        return replace(
            PLAIN_SGD,
            resets_optimiser=True,
            uses_rings=True,
            ordered_structure="ring",
            rounds="data_dependent",
            needs_lr_agreement=False,
        )
