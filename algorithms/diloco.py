"""DiLoCo: local training with an outer Nesterov step on the averaged pseudo-gradient.

Douillard et al.: "DiLoCo: Distributed Low-Communication Training of Language Models", 2023
(arXiv:2311.08105), algorithm 1.

    worker i:  w_i = x after H local steps;  D_i = x - w_i
               D = the mean of all D_i, by an all-reduce
               v = m v + D;  x = x - eta (D + m v)

The inner optimiser state persists across rounds and is never communicated. Variants:

`nesterov: false` uses x = x - eta v. With plain local SGD and eta = 1, this is SlowMo (Wang et al. 2019,
arXiv:1910.00643). As in SlowMo, v is rescaled when the inner learning rate changes.

`synchronous_steps: 500` starts with 500 steps of `allreduce`, whose optimiser state carries over to the local steps.
With eta = 1 and m = 0, this is post-local SGD (Lin et al. 2018, arXiv:1808.07217).

`bits: 4` quantises pseudo-gradients to 4 bits, with error feedback.

`eager: true` overlaps the all-reduce with the next round (Kale et al. 2025, arXiv:2502.12996). Each worker averages
its current pseudo-gradient with its peers' pseudo-gradients from the previous round, so the replicas differ. The rule
for the first round, D = D_i / N, is reconstructed.
"""

from dataclasses import dataclass
from itertools import count
from typing import Annotated, Literal

import numpy as np
from annotated_types import Ge, Gt, Le, Lt

from testbed.api import Algorithm, Node, Optimiser, Task, Vector, fake_quantise, outer_step


@dataclass(frozen=True)
class Hyper:
    """Hyperparameters of DiLoCo."""

    local_steps: Annotated[int, Ge(1), Le(1_000_000)] = 50
    """H: inner steps per round; the paper uses 500 for language models."""
    outer_lr: Annotated[float, Gt(0)] = 0.7
    """eta: outer learning rate."""
    outer_momentum: Annotated[float, Ge(0), Lt(1)] = 0.9
    """m: outer momentum."""
    nesterov: bool = True
    """Whether the outer optimiser uses Nesterov momentum."""
    synchronous_steps: Annotated[int, Ge(0), Le(1_000_000)] = 0
    """Number of synchronous warm-up steps with gradient averaging."""
    bits: Literal[1, 2, 4, 8] | None = None
    """Quantisation bit width; by default values are sent as float32."""
    feedback: bool = True
    """Whether to apply error feedback to the quantisation error."""
    eager: bool = False
    """Whether to use eager updates, which overlap the all-reduce with the next round."""


class DiLoCo(Algorithm[Hyper]):
    """Local training with an outer Nesterov step on the averaged pseudo-gradient."""

    Hyper = Hyper
    reference = "Douillard et al., DiLoCo: Distributed Low-Communication Training, 2023, arXiv:2311.08105"
    family = "local steps"
    status = "faithful"

    async def worker(self, node: Node) -> None:
        hyper, num_workers = self.hyper, np.float32(len(node.workers))
        model, optimiser = node.initial_model(), node.optimiser()
        for version in range(1, hyper.synchronous_steps + 1):
            gradient = await node.gradient(model, raw=True)
            mean = await node.all_reduce(node.workers, f"models {version}", gradient.vector) / num_workers
            optimiser.step(model, mean, node.lr, raw=True)
            if node.rank == 0:
                node.snapshot(model, version)
        velocity, previous, residual = np.zeros_like(model), np.zeros_like(model), np.zeros_like(model)
        pending: Task[Vector] | None = None
        for version in count(hyper.synchronous_steps + 1):
            inner_lr = node.lr
            pseudo_grad = model - await self.train_locally(node, model, optimiser) + residual
            reduction = node.spawn(node.all_reduce(node.workers, f"changes {version}", pseudo_grad, bits=hyper.bits))
            if hyper.bits and hyper.feedback:
                residual = pseudo_grad - fake_quantise(pseudo_grad, hyper.bits, len(node.workers))
            if not hyper.eager:
                mean = await reduction / num_workers
            else:  # the peers' pseudo-gradients are one round stale
                mean = (pseudo_grad - previous) / num_workers
                if pending is not None:
                    mean += await pending / num_workers
                previous, pending = pseudo_grad, reduction
            lr, momentum = hyper.outer_lr, hyper.outer_momentum
            model, velocity = outer_step(model, velocity, mean, lr, momentum, nesterov=hyper.nesterov)
            if not hyper.nesterov:
                velocity *= np.float32(node.lr / inner_lr)
            if hyper.eager or node.rank == 0:  # replicas differ only with eager updates
                node.snapshot(model, version)

    async def train_locally(self, node: Node, model: Vector, optimiser: Optimiser) -> Vector:
        """Return the model after H local steps, reusing the optimiser state from any synchronous warm-up."""
        if not self.hyper.synchronous_steps:
            return await node.train(model, self.hyper.local_steps, reset=False)
        model = model.copy()
        for _ in range(self.hyper.local_steps):
            lr = node.lr
            optimiser.step(model, (await node.gradient(model)).vector, lr)
        return model
