"""Delayed Gradient Averaging: local updates are replaced by their global mean D rounds later.

Zhu, Lin, Lu, Lin, Han: "Delayed Gradient Averaging: Tolerate the Communication Latency for Federated Learning", NeurIPS
2021.

    worker i, round r:  d_r = x after K local steps - x;  x = x + d_r;  start the all-reduce of m_r, the mean of all d_r
                        wait for m_{r-D};  x = x + m_{r-D} - d_{r-D}

Communication is fully hidden if an all-reduce takes less than D rounds. With K = 1, each step applies the latest
gradient and corrects a stale one, as in the paper. The rule for K > 1 is reconstructed.

D = 1 is equivalent to CoCoD-SGD (Shen et al., IJCAI 2019, arXiv:1906.12043), which all-reduces models instead of
updates. D = 0 is local SGD.
"""

from collections import deque
from dataclasses import dataclass, replace
from itertools import count
from typing import Annotated

import numpy as np
from annotated_types import Ge, Le

from testbed.api import PLAIN_SGD, Algorithm, EpochOptions, Node, Range, Task, Traits, Vector


@dataclass(frozen=True)
class Hyper(EpochOptions):
    """Hyperparameters of DGA."""

    local_steps: Annotated[int, Ge(1), Le(1_000_000)] = 10
    """K: local steps per round."""
    delay: Annotated[int, Ge(0), Le(1000)] = 1
    """D: averaging delay in rounds."""


class DGA(Algorithm[Hyper]):
    """Local SGD with delayed gradient averaging to hide latency."""

    Hyper = Hyper
    reference = "Zhu et al., Delayed Gradient Averaging, NeurIPS 2021"
    family = "local steps"
    status = "reconstructed"
    published = ("local_steps", "delay")
    search_space = {"local_steps": Range(2, 200), "delay": (1, 2, 4)}

    async def worker(self, node: Node) -> None:
        model, in_flight = node.initial_model(), deque[tuple[Vector, Task[Vector]]]()
        for version in count(1):
            new_model = await node.train(model, self.hyper.local_steps, reset=False)
            delta, model = new_model - model, new_model
            in_flight.append((delta, node.spawn(node.all_reduce(node.workers, f"changes {version}", delta))))
            if len(in_flight) > self.hyper.delay:
                stale_delta, reduction = in_flight.popleft()
                model = model + await reduction / np.float32(len(node.workers)) - stale_delta
            node.snapshot(model, version)

    def get_traits(self) -> Traits:
        return replace(
            PLAIN_SGD,
            scored_model="replicas",
            uses_rings=True,
            ordered_structure="ring",
            needs_lr_agreement=False,
        )
