"""SGP, stochastic gradient push: every worker hands half of its model to one other at every step.

Assran, Loizou, Ballas, Rabbat: "Stochastic Gradient Push for Distributed Deep Learning", ICML 2019 (arXiv:1811.10792),
algorithm 1.

    worker i:  x, and a weight w = 1;  z = x / w is its model
               x = x - e * gradient at z
               push x / 2 and w / 2 to the worker 2^k places on, where k = 0, 1, 2, ... and again from 0
               x = x / 2 + the half that comes;  w = w / 2 + its weight

Nothing is sent back, so who pushes waits only for the one who pushes to it. The weights make up for halves that are
still under way: the sum of all x and that of all w stay the same wherever they are. Among 2^n workers, n pushes without
gradients are an exact average.

`overlap: t` is the paper's algorithm 2 (OSGP): workers push every t steps, and wait for a half only when they push the
next one.
"""

from dataclasses import dataclass
from itertools import count
from typing import Annotated

import numpy as np
from annotated_types import Ge, Le

from testbed.api import Algorithm, Node


@dataclass(frozen=True)
class Hyper:
    """Hyper-parameters of SGP."""

    overlap: Annotated[int, Ge(0), Le(1_000_000)] = 0
    """t: steps that a half may be under way while its receiver computes; with 0 it waits at once."""


class SGP(Algorithm[Hyper]):
    """Half of the model to one other worker at every step, in one direction."""

    Hyper = Hyper
    reference = "Assran et al., Stochastic Gradient Push for Distributed Deep Learning, 2019, arXiv:1811.10792"
    family = "gossip"
    status = "faithful"

    async def worker(self, node: Node) -> None:
        size, late = len(node.workers), min(self.hyper.overlap, 1)
        optimiser, x, w = node.optimiser(), node.initial_model(), np.float32(1)
        for step in count(1):
            gradient = await node.gradient(x / w)
            optimiser.step(x, gradient.vector, node.lr)
            push, rest = divmod(step, max(self.hyper.overlap, 1))
            if size > 1 and rest == 0:
                half = np.append(x, w) / np.float32(2)
                x, w = half[:-1], half[-1]
                to = node.workers[(node.rank + self.distance(push, size)) % size]
                node.spawn(node.send(to, "half", half, version=push))
                if (due := push - late) > 0:
                    sender = node.workers[(node.rank - self.distance(due, size)) % size]
                    other = (await node.recv("half", sender, version=due)).vector
                    x, w = x + other[:-1], w + other[-1]
            node.snapshot(x / w, step)

    def distance(self, push: int, size: int) -> int:
        """Return how many places on the receiver is: 1, 2, 4, ... below the number of workers."""
        return 1 << (push - 1) % (size - 1).bit_length()
