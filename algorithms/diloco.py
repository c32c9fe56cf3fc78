"""DiLoCo: many local steps, then one step of all workers along their mean change.

Douillard et al.: "DiLoCo: Distributed Low-Communication Training of Language Models", 2023
(arXiv:2311.08105), algorithm 1.

    worker i:  w_i = x after H local steps;  D_i = x - w_i
               D = the mean of all D_i, by an all-reduce
               v = m v + D;  x = x - e (D + m v)

The outer step has Nesterov's momentum. The local optimiser goes on from round to round and is never
sent. Options that differ by a line:

`nesterov: false` steps along v alone. With plain local SGD that is SlowMo (Wang et al. 2019,
arXiv:1910.00643), which takes e = 1. As there, v is scaled with the local learning rate when that changes.

`synchronous_steps: 500` begins with that many steps along the mean gradient, as in `allreduce`; local steps inherit the
optimiser's state. With e = 1 and m = 0 that is post-local SGD (Lin et al. 2018, arXiv:1808.07217).

`bits: 4` sends changes with so many bits a number. What rounding takes away is added to the next change.

`eager: true` does not wait (Kale et al. 2025, arXiv:2502.12996): a worker goes on with the mean of the
round before, in which only its own part is fresh, while this round's changes are on their way. So each has
a model of its own. What the first round uses is reconstructed: its own change, as one of N.
"""

from dataclasses import dataclass
from itertools import count
from typing import Annotated, Literal

import numpy as np
from annotated_types import Ge, Gt, Le, Lt

from testbed.api import Activity, Algorithm, Node, Optimiser, Vector, outer_step, rounded


@dataclass(frozen=True)
class Hyper:
    """Hyper-parameters of DiLoCo."""

    local_steps: Annotated[int, Ge(1), Le(1_000_000)] = 50
    """H: local steps in a round; the paper takes 500 for language models."""
    outer_lr: Annotated[float, Gt(0)] = 0.7
    """e: the length of the outer step."""
    outer_momentum: Annotated[float, Ge(0), Lt(1)] = 0.9
    """m: momentum of the outer step."""
    nesterov: bool = True
    """Whether the outer step looks ahead along the momentum."""
    synchronous_steps: Annotated[int, Ge(0), Le(1_000_000)] = 0
    """Steps at the start in which gradients are averaged over all workers."""
    bits: Literal[1, 2, 4, 8] | None = None
    """Bits of a number in messages, instead of 32."""
    feedback: bool = True
    """Whether rounding errors are made up for in the next round."""
    eager: bool = False
    """Whether workers go on before the others' changes have arrived."""


class DiLoCo(Algorithm[Hyper]):
    """Many local steps between two all-reduces, whose result all follow with momentum."""

    Hyper = Hyper
    reference = "Douillard et al., DiLoCo: Distributed Low-Communication Training, 2023, arXiv:2311.08105"
    family = "local steps"
    status = "faithful"

    async def worker(self, node: Node) -> None:
        hyper, workers = self.hyper, np.float32(len(node.workers))
        model, optimiser = node.initial_model(), node.optimiser()
        for version in range(1, hyper.synchronous_steps + 1):
            gradient = await node.gradient(model, raw=True)
            mean = await node.all_reduce(node.workers, f"models {version}", gradient.vector) / workers
            optimiser.step(model, mean, node.lr, raw=True)
            if node.rank == 0:
                node.snapshot(model, version)
        velocity, earlier, missing = np.zeros_like(model), np.zeros_like(model), np.zeros_like(model)
        pending: Activity[Vector] | None = None
        for version in count(hyper.synchronous_steps + 1):
            rate = node.lr
            change = model - await self.train_locally(node, model, optimiser) + missing
            total = node.spawn(node.all_reduce(node.workers, f"changes {version}", change, bits=hyper.bits))
            if hyper.bits and hyper.feedback:
                missing = change - rounded(change, hyper.bits, len(node.workers))
            if not hyper.eager:
                mean = await total / workers
            else:  # the others' part is that of the round before
                mean = (change - earlier) / workers
                if pending is not None:
                    mean += await pending / workers
                earlier, pending = change, total
            model, velocity = outer_step(
                model, velocity, mean, hyper.outer_lr, hyper.outer_momentum, nesterov=hyper.nesterov
            )  # v = m v + D;  x = x - e (D + m v)
            if not hyper.nesterov:
                velocity *= np.float32(node.lr / rate)
            if hyper.eager or node.rank == 0:  # otherwise all have the same model
                node.snapshot(model, version)

    async def train_locally(self, node: Node, model: Vector, optimiser: Optimiser) -> Vector:
        """Return the model after H local steps, continuing with the optimiser of the synchronous steps, if any."""
        if not self.hyper.synchronous_steps:
            return await node.train(model, self.hyper.local_steps, reset=False)
        model = model.copy()
        for _ in range(self.hyper.local_steps):
            lr = node.lr
            optimiser.step(model, (await node.gradient(model)).vector, lr)
        return model
