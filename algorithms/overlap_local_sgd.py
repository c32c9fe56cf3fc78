"""Overlap-Local-SGD: local SGD with pullback to an anchor model that is averaged in the background.

Wang, Liang, Joshi: "Overlap Local-SGD: An Algorithmic Approach to Hide Communication Delays in Distributed SGD", ICASSP
2020 (arXiv:2002.09539), and its reference code.

    worker i:  x_i = x_i after K local steps;  wait for the anchor z from the previous round's all-reduce
               x_i = (1 - a) x_i + a z
               v_i = b v_i + x_i - z;  start the all-reduce of the next z = mean of all z + v_i

b is the anchor momentum. Communication is fully hidden if an all-reduce takes less than K steps.
"""

from dataclasses import dataclass, replace
from itertools import count
from typing import Annotated

import numpy as np
from annotated_types import Ge, Gt, Le, Lt

from testbed.api import PLAIN_SGD, Algorithm, EpochOptions, Node, Range, Traits


@dataclass(frozen=True)
class Hyper(EpochOptions):
    """Hyperparameters of Overlap-Local-SGD."""

    local_steps: Annotated[int, Ge(1), Le(1_000_000)] = 10
    """K: local steps per round."""
    pull: Annotated[float, Gt(0), Lt(1)] = 0.6
    """a: pullback strength; 0.2 in the authors' code."""
    momentum: Annotated[float, Ge(0), Lt(1)] = 0.7
    """b: momentum of the anchor; 0 in the authors' code."""


class OverlapLocalSGD(Algorithm[Hyper]):
    """Local SGD with pullback to an anchor model averaged in the background."""

    Hyper = Hyper
    reference = "Wang et al., Overlap Local-SGD, 2020, arXiv:2002.09539"
    family = "local steps"
    status = "faithful"
    published = ("local_steps", "pull", "momentum")
    search_space = {"local_steps": Range(2, 200), "pull": Range(0.2, 0.9), "momentum": (0.0, 0.5, 0.7)}

    async def worker(self, node: Node) -> None:
        pull, momentum = np.float32(self.hyper.pull), np.float32(self.hyper.momentum)
        model = anchor = node.initial_model()
        velocity, pending = np.zeros_like(model), None
        for version in count(1):
            model = await node.train(model, self.hyper.local_steps, reset=False)
            if pending:
                anchor = await pending / np.float32(len(node.workers))
            model += pull * (anchor - model)
            velocity = momentum * velocity + model - anchor
            pending = node.spawn(node.all_reduce(node.workers, f"anchor {version}", anchor + velocity))
            node.snapshot(model, version)

    def get_traits(self) -> Traits:
        return replace(
            PLAIN_SGD,
            scored_model="replicas",
            uses_rings=True,
            ordered_structure="ring",
            rounds="periodic",
            needs_lr_agreement=False,
        )
