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
for the first round, D = D_i / N, is reconstructed. Long rounds overshoot: on a quadratic, four workers with the default
eta and m diverge if a round covers over 59% of the distance to a worker's optimum. With m = 0.5, they do not.

`timeout`, `quorum` and rejoining workers are extensions in the manner of torchft; see `testbed.api.Group`.
"""

from dataclasses import dataclass, replace
from itertools import count
from typing import Annotated, Literal

import numpy as np
from annotated_types import Ge, Gt, Le, Lt

from testbed.api import (
    PLAIN_SGD,
    Algorithm,
    EpochOptions,
    Group,
    GroupOptions,
    Node,
    Optimiser,
    Range,
    Task,
    Traits,
    Vector,
    fake_quantise,
    outer_step,
)

MAX_LR_RATIO = 1e6
"""Growth of the inner learning rate from which it counts as having been zero, as at the start of a warm-up."""


@dataclass(frozen=True)
class Hyper(GroupOptions, EpochOptions):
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

    def __post_init__(self) -> None:
        super().__post_init__()
        if self.eager and (self.timeout or self.quorum):
            raise ValueError("eager updates need all workers in every round; remove eager, or timeout and quorum")


class DiLoCo(Algorithm[Hyper]):
    """Local training with an outer Nesterov step on the averaged pseudo-gradient."""

    Hyper = Hyper
    reference = "Douillard et al., DiLoCo: Distributed Low-Communication Training, 2023, arXiv:2311.08105"
    family = "local steps"
    status = "faithful"
    published = ("local_steps", "outer_lr", "outer_momentum")
    search_space = {"local_steps": Range(2, 200), "outer_lr": Range(0.2, 1.5), "outer_momentum": (0.0, 0.5, 0.9)}
    fault_tolerance = "quorum"

    def accepts_restart(self, role: str) -> bool:
        return not self.hyper.eager

    async def worker(self, node: Node) -> None:
        hyper, model, optimiser = self.hyper, node.initial_model(), node.optimiser()
        velocity, residual = np.zeros_like(model), np.zeros_like(model)
        group = Group(node, hyper, [model, velocity], optimiser if hyper.synchronous_steps else None)
        while group.version < hyper.synchronous_steps or not hyper.eager:
            is_warm_up = group.version < hyper.synchronous_steps
            if not group.is_synchronised:
                update = np.zeros_like(model)
            elif is_warm_up:
                update = (await node.gradient(model, raw=True)).vector
            else:
                update = model - await self.train_locally(node, model, optimiser) + residual  # D_i
            mean = await group.average(self.describe_round, update)
            if group.version <= hyper.synchronous_steps:
                optimiser.step(model, mean, node.lr, raw=True)
            else:
                if hyper.bits and hyper.feedback and group.contributed:
                    residual = update - fake_quantise(update, hyper.bits, len(group.members))
                self.step(model, velocity, mean, node.lr / group.previous_lr)
            group.snapshot(model)
        await self.train_eagerly(node, model, optimiser)

    def describe_round(self, version: int) -> tuple[str, int | None]:
        """Return the tag and the quantisation bit width of a round's all-reduce."""
        is_warm_up = version <= self.hyper.synchronous_steps
        return (f"models {version}", None) if is_warm_up else (f"changes {version}", self.hyper.bits)

    def step(self, model: Vector, velocity: Vector, mean: Vector, lr_ratio: float) -> None:
        """Take an outer step in place. `lr_ratio` is the change of the inner learning rate during the round."""
        lr, momentum, nesterov = self.hyper.outer_lr, self.hyper.outer_momentum, self.hyper.nesterov
        model[:], velocity[:] = outer_step(model, velocity, mean, lr, momentum, nesterov=nesterov)
        if not nesterov and lr_ratio < MAX_LR_RATIO:
            velocity *= np.float32(lr_ratio)

    async def train_eagerly(self, node: Node, model: Vector, optimiser: Optimiser) -> None:
        """Train with eager updates, in which the peers' pseudo-gradients are one round stale."""
        hyper, num_workers = self.hyper, np.float32(len(node.workers))
        velocity, previous, residual = np.zeros_like(model), np.zeros_like(model), np.zeros_like(model)
        pending: Task[Vector] | None = None
        for version in count(hyper.synchronous_steps + 1):
            inner_lr = node.lr
            pseudo_grad = model - await self.train_locally(node, model, optimiser) + residual
            reduction = node.spawn(node.all_reduce(node.workers, f"changes {version}", pseudo_grad, bits=hyper.bits))
            if hyper.bits and hyper.feedback:
                residual = pseudo_grad - fake_quantise(pseudo_grad, hyper.bits, len(node.workers))
            mean = (pseudo_grad - previous) / num_workers
            if pending is not None:
                mean += await pending / num_workers
            previous, pending = pseudo_grad, reduction
            self.step(model, velocity, mean, node.lr / inner_lr)
            node.snapshot(model, version)

    async def train_locally(self, node: Node, model: Vector, optimiser: Optimiser) -> Vector:
        """Return the model after H local steps, reusing the optimiser state from any synchronous warm-up."""
        if not self.hyper.synchronous_steps:
            return await node.train(model, self.hyper.local_steps, reset=False)
        model = model.copy()
        for _ in range(self.hyper.local_steps):
            gradient = await node.gradient(model)
            optimiser.step(model, gradient.vector, node.lr)
        return model

    def get_traits(self) -> Traits:
        return replace(
            PLAIN_SGD,
            scored_model="replicas" if self.hyper.eager else "global",
            uses_rings=True,
            ordered_structure="ring",
            compression=("quantisation",) if self.hyper.bits else (),
            warm_up="synchronous_steps" if self.hyper.synchronous_steps else "",
            rounds="irregular" if self.hyper.eager else "periodic",
            needs_lr_agreement=not self.hyper.nesterov,  # SlowMo rescales its momentum by the rate
        )
