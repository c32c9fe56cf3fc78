"""Co-learning: data centres average their models, and less often the less that changes them.

Mi, Xu, Feng, Wang, Zhang, Zheng, Chen, Lan: "Collaborative Deep Learning Across Multiple Data Centers", Science China
Information Sciences 63, 2020 (arXiv:1810.06877).

    worker i:  w = x;  for t = 0 ... T - 1:  w = w - lr(t) * g(w),  lr(t) = lr * low^(t / T)
               x' = the mean of all w, by an all-reduce;  if |x' - x| < eps |x|:  T = 2 T;  x = x'

The learning rate falls within each round and starts anew. The paper counts epochs; here T counts steps. Both rules and
their constants are reconstructed. Rounds that grow suit data that are alike everywhere: others pull each worker to an
optimum of its own, so bound them with `most_steps`.
"""

from dataclasses import dataclass
from itertools import count
from typing import Annotated

import numpy as np
from annotated_types import Ge, Gt, Le

from testbed.api import Algorithm, Node


@dataclass(frozen=True)
class Hyper:
    """Hyper-parameters of co-learning."""

    local_steps: Annotated[int, Ge(1), Le(1_000_000)] = 10
    """T at the start: local steps between two averages."""
    most_steps: Annotated[int, Ge(1), Le(1_000_000)] = 500
    """A bound on T."""
    settled: Annotated[float, Ge(0)] = 0.01
    """eps: the relative change of the common model below which rounds get longer."""
    low: Annotated[float, Gt(0), Le(1)] = 0.25
    """What is left of the learning rate at the end of a round."""


class CoLearning(Algorithm[Hyper]):
    """Averages after ever more local steps, whose learning rate falls and starts anew."""

    Hyper = Hyper
    reference = "Mi et al., Collaborative Deep Learning Across Multiple Data Centers, 2020, arXiv:1810.06877"
    family = "local steps"
    status = "reconstructed"

    async def worker(self, node: Node) -> None:
        hyper, steps, common = self.hyper, self.hyper.local_steps, node.initial_model()
        for version in count(1):
            model, optimiser = common.copy(), node.optimiser()
            for step in range(steps):
                gradient = await node.gradient(model)
                optimiser.step(model, gradient.vector, node.lr * hyper.low ** (step / steps))
            node.note("steps", steps)
            before, total = common, await node.all_reduce(node.workers, f"models {version}", model)
            common = total / np.float32(len(node.workers))
            if np.linalg.norm(common - before) < hyper.settled * np.linalg.norm(before):
                steps = max(steps, min(2 * steps, hyper.most_steps))  # the same on all workers
            if node.rank == 0:
                node.snapshot(common, version)
