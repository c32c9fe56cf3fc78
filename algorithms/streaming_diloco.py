"""Streaming DiLoCo: a part of the model at a time, while training goes on.

Douillard et al.: "Streaming DiLoCo with overlapping communication: Towards a Distributed Free Lunch", 2025
(arXiv:2501.18512).

    part p of P:   the p-th stretch of the model;  one after the other, each once in H local steps
    at its turn:   D_i = x_p - w_i,p;  start the all-reduce of its mean D, and train on
    t steps later: v_p = m v_p + D;  x_p = x_p - e (D + m v_p)
                   w_i,p = a w_i,p + (1 - a) x_p

So DiLoCo's bytes leave in P equal portions, and nobody waits if each arrives within t steps. In the paper a part has
whole layers, every P-th one; small models have too few of them for that. The paper also sends changes with 4 bits a
number, as powers of two; with `bits: 4` they are evenly spaced here.
"""

from dataclasses import dataclass
from itertools import count
from typing import Annotated, Literal

import numpy as np
from annotated_types import Ge, Gt, Le, Lt

from testbed.api import Algorithm, Node, outer_step, parts, rounded


@dataclass(frozen=True)
class Hyper:
    """Hyper-parameters of Streaming DiLoCo."""

    local_steps: Annotated[int, Ge(1), Le(1_000_000)] = 50
    """H: steps in which every part has its turn once; 100 in the paper."""
    parts: Annotated[int, Ge(1), Le(1024)] = 2
    """P: how many parts the model has."""
    delay: Annotated[int, Ge(0), Le(1_000_000)] = 5
    """t: local steps that a part's all-reduce may take before workers wait for it; the paper advises 5 at most."""
    mixing: Annotated[float, Ge(0), Le(1)] = 0.5
    """a: how much of a worker's own part stays."""
    outer_lr: Annotated[float, Gt(0)] = 0.4
    """e: the length of the outer step."""
    outer_momentum: Annotated[float, Ge(0), Lt(1)] = 0.9
    """m: momentum of the outer step."""
    bits: Literal[1, 2, 4, 8] | None = None
    """Bits of a number in messages, instead of 32."""
    feedback: bool = True
    """Whether rounding errors are made up for at a part's next turn."""

    def __post_init__(self) -> None:
        if self.parts > self.local_steps:
            raise ValueError(f"{self.parts} parts need as many local_steps, as each has a turn of its own")
        if self.delay >= (turn := self.local_steps // self.parts):
            raise ValueError(f"delay {self.delay} must be less than local_steps / parts, rounded down to {turn}")


class StreamingDiLoCo(Algorithm[Hyper]):
    """Many local steps, and meanwhile one part of the model after the other is averaged."""

    Hyper = Hyper
    reference = "Douillard et al., Streaming DiLoCo with Overlapping Communication, 2025, arXiv:2501.18512"
    family = "local steps"
    status = "reconstructed"

    async def worker(self, node: Node) -> None:
        steps, number, delay = self.hyper.local_steps, self.hyper.parts, self.hyper.delay
        shared, own = node.initial_model(), node.initial_model()
        stretches = parts(len(shared), number)
        velocity, missing = np.zeros_like(shared), np.zeros_like(shared)
        for version in count(1):
            turn = (version - 1) % number
            part, waited = stretches[turn], delay if version > 1 else 0
            since = (turn + 1) * steps // number - turn * steps // number  # local steps from turn to turn
            own = await node.train(own, since - waited, reset=False)
            change = shared[part] - own[part] + missing[part]
            total = node.spawn(node.all_reduce(node.workers, f"part {version}", change, bits=self.hyper.bits))
            if self.hyper.bits and self.hyper.feedback:
                missing[part] = change - rounded(change, self.hyper.bits, len(node.workers))
            if delay:
                own = await node.train(own, delay, reset=False)
            mean = await total / np.float32(len(node.workers))
            shared[part], velocity[part] = outer_step(
                shared[part], velocity[part], mean, self.hyper.outer_lr, self.hyper.outer_momentum
            )
            own[part] = np.float32(self.hyper.mixing) * own[part] + np.float32(1 - self.hyper.mixing) * shared[part]
            if node.rank == 0:  # all have the same shared model
                node.snapshot(shared, version)
