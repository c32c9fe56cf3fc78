"""Stochastic Gradient Push: decentralised SGD with PushSum on a directed exponential graph.

Assran, Loizou, Ballas, Rabbat: "Stochastic Gradient Push for Distributed Deep Learning", ICML 2019 (arXiv:1811.10792),
algorithm 1.

    worker i:  PushSum weight w = 1;  de-biased model z = x / w
               x = x - eta * gradient at z
               push (x / 2, w / 2) to worker i + 2^k, where k cycles through 0, 1, 2, ...
               on (x', w'):  x = x / 2 + x';  w = w / 2 + w'

Communication is one-way, so a worker waits only for its in-neighbour. Mixing conserves the sums of x and w, including
messages in flight, and the weights correct for that missing mass. With 2^n workers and no gradients, n pushes give the
exact average.

`overlap: t` selects algorithm 2 (OSGP): workers push every t steps, and block on a message only at the next push.
"""

from dataclasses import dataclass, replace
from itertools import count
from typing import Annotated

import numpy as np
from annotated_types import Ge, Le

from testbed.api import PLAIN_SGD, Algorithm, Node, Traits


@dataclass(frozen=True)
class Hyper:
    """Hyperparameters of SGP."""

    overlap: Annotated[int, Ge(0), Le(1_000_000)] = 0
    """t: number of steps overlapped with each push; 0 makes communication blocking."""


class SGP(Algorithm[Hyper]):
    """Decentralised SGD with PushSum gossip on a directed exponential graph."""

    Hyper = Hyper
    reference = "Assran et al., Stochastic Gradient Push for Distributed Deep Learning, 2019, arXiv:1811.10792"
    family = "gossip"
    status = "faithful"
    published = ("overlap",)
    fixed_graph = "directed exponential"
    search_space = {"overlap": (0, 1, 4, 16)}

    async def worker(self, node: Node) -> None:
        size, delay = len(node.workers), min(self.hyper.overlap, 1)
        optimiser, x, w = node.optimiser(), node.initial_model(), np.float32(1)
        for step in count(1):
            gradient = await node.gradient(x / w)
            optimiser.step(x, gradient.vector, node.lr)
            push, phase = divmod(step, max(self.hyper.overlap, 1))
            if size > 1 and phase == 0:
                half = np.append(x, w) / np.float32(2)
                x, w = half[:-1], half[-1]
                receiver = node.workers[(node.rank + self.distance(push, size)) % size]
                node.spawn(node.send(receiver, "half", half, version=push))
                if (version := push - delay) > 0:
                    sender = node.workers[(node.rank - self.distance(version, size)) % size]
                    received = (await node.recv("half", sender, version=version)).vector
                    x, w = x + received[:-1], w + received[-1]
            node.snapshot(x / w, step)

    def distance(self, push: int, size: int) -> int:
        """Return the rank offset of the receiver, cycling through the powers of two below `size`."""
        return 1 << (push - 1) % (size - 1).bit_length()

    def get_traits(self) -> Traits:
        return replace(
            PLAIN_SGD,
            scored_model="replicas",
            graph=self.fixed_graph,
            ordered_structure="graph",
            needs_lr_agreement=False,
        )
