"""Streaming DiLoCo: staggered synchronisation of model fragments, overlapped with training.

Douillard et al.: "Streaming DiLoCo with overlapping communication: Towards a Distributed Free Lunch", 2025
(arXiv:2501.18512).

    for each fragment p of P, every H local steps, at staggered offsets:
        D_i = x_p - w_i,p;  start the all-reduce of the mean D;  continue training
        t steps later:  v_p = m v_p + D;  x_p = x_p - eta (D + m v_p)
                        w_i,p = a w_i,p + (1 - a) x_p

DiLoCo's traffic is split into P equal transfers, each of which is hidden if it completes within t steps. Fragments are
contiguous ranges, because small models have too few layers for the paper's strided assignment. `bits: 4` uses uniform
quantisation, whereas the paper's 4-bit levels are powers of two.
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
    Node,
    Range,
    Traits,
    fake_quantise,
    get_count,
    outer_step,
    split_evenly,
)


@dataclass(frozen=True)
class Hyper(EpochOptions):
    """Hyperparameters of Streaming DiLoCo."""

    equal_steps = True  # fragments are synchronised at the same steps

    local_steps: Annotated[int, Ge(1), Le(1_000_000)] = 50
    """H: synchronisation period of each fragment, in steps; 100 in the paper."""
    parts: Annotated[int, Ge(1), Le(1024)] = 2
    """P: number of fragments."""
    delay: Annotated[int, Ge(0), Le(1_000_000)] = 5
    """t: local steps overlapped with each all-reduce; the paper recommends at most 5."""
    mixing: Annotated[float, Ge(0), Le(1)] = 0.5
    """a: weight of the local fragment when merging."""
    outer_lr: Annotated[float, Gt(0)] = 0.4
    """eta: outer learning rate."""
    outer_momentum: Annotated[float, Ge(0), Lt(1)] = 0.9
    """m: outer momentum."""
    bits: Literal[1, 2, 4, 8] | None = None
    """Quantisation bit width; by default values are sent as float32."""
    feedback: bool = True
    """Whether to apply error feedback to the quantisation error."""

    def count_steps(self, node: Node, worker: str) -> int:
        steps, least = super().count_steps(node, worker), self.parts * (self.delay + 1)
        if steps < least:
            text = f"rounds have {least} steps, the fewest that parts and delay allow, instead of {steps}"
            node.warn(text, action="raise local_epochs, or lower parts or delay")
        return max(steps, least)

    def __post_init__(self) -> None:
        if self.local_epochs:
            return
        if self.parts > self.local_steps:
            raise ValueError(f"parts ({self.parts}) must not exceed local_steps ({self.local_steps})")
        if self.delay >= (interval := self.local_steps // self.parts):
            raise ValueError(f"delay {self.delay} must be less than local_steps / parts, rounded down to {interval}")


class StreamingDiLoCo(Algorithm[Hyper]):
    """DiLoCo with fragment-wise synchronisation overlapped with training."""

    Hyper = Hyper
    reference = "Douillard et al., Streaming DiLoCo with Overlapping Communication, 2025, arXiv:2501.18512"
    family = "local steps"
    status = "reconstructed"
    published = ("local_steps", "parts", "delay", "mixing", "outer_lr", "outer_momentum", "bits", "feedback")
    search_space = {"local_steps": Range(10, 200), "outer_lr": Range(0.2, 1.5), "outer_momentum": (0.0, 0.5, 0.9)}

    async def worker(self, node: Node) -> None:
        hyper = self.hyper
        steps, num_parts, delay = hyper.local_steps, hyper.parts, hyper.delay
        x, w = node.initial_model(), node.initial_model()
        fragments = split_evenly(len(x), num_parts)
        velocity, residual = np.zeros_like(x), np.zeros_like(x)
        for version in count(1):
            p = (version - 1) % num_parts
            part, overlapped = fragments[p], delay if version > 1 else 0
            interval = (p + 1) * steps // num_parts - p * steps // num_parts  # steps between synchronisations
            w = await node.train(w, interval - overlapped, reset=False)
            pseudo_grad = x[part] - w[part] + residual[part]
            reduction = node.spawn(node.all_reduce(node.workers, f"part {version}", pseudo_grad, bits=hyper.bits))
            if hyper.bits and hyper.feedback:
                residual[part] = pseudo_grad - fake_quantise(pseudo_grad, hyper.bits, len(node.workers))
            if delay:
                w = await node.train(w, delay, reset=False)
            mean = await reduction / np.float32(len(node.workers))
            x[part], velocity[part] = outer_step(x[part], velocity[part], mean, hyper.outer_lr, hyper.outer_momentum)
            w[part] = np.float32(hyper.mixing) * w[part] + np.float32(1 - hyper.mixing) * x[part]
            if node.rank == 0:  # the global model is identical on all workers
                node.snapshot(x, version)

    def get_traits(self) -> Traits:
        return replace(
            PLAIN_SGD,
            uses_rings=True,
            ordered_structure="ring",
            compression=("quantisation",) if self.hyper.bits else (),
            rounds="periodic",
            needs_lr_agreement=False,
            updates_per_worker=1 / get_count(self.hyper, "parts"),
        )
