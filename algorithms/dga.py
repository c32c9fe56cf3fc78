"""DGA: workers go on with their own steps, and swap them for everybody's mean once that arrives.

Zhu, Lin, Lu, Lin, Han: "Delayed Gradient Averaging: Tolerate the Communication Latency for Federated Learning", NeurIPS
2021.

    worker i, round r:  d_r = x after K local steps - x;  x = x + d_r;  start the all-reduce of m_r, the mean of all d_r
                        wait for the one of D rounds before;  x = x + m_{r-D} - d_{r-D}

So every step first counts for its worker alone, and then a share of it for all. Nobody waits if an all-reduce takes
less than D rounds. With K = 1, each step is along the newest gradient, and corrects an old one, as in the paper. Its
rule for more steps is reconstructed.

With D = 1 this is CoCoD-SGD (Shen et al., IJCAI 2019, arXiv:1906.12043), where the mean of all models travels instead
of that of their changes; the result is the same. D = 0 is local SGD.
"""

from collections import deque
from dataclasses import dataclass
from itertools import count
from typing import Annotated

import numpy as np
from annotated_types import Ge, Le

from testbed.api import Activity, Algorithm, Node, Vector


@dataclass(frozen=True)
class Hyper:
    """Hyper-parameters of DGA."""

    local_steps: Annotated[int, Ge(1), Le(1_000_000)] = 10
    """K: local steps in a round."""
    delay: Annotated[int, Ge(0), Le(1000)] = 1
    """D: rounds that an all-reduce may take before workers wait for it."""


class DGA(Algorithm[Hyper]):
    """Local steps that are replaced by the mean of all a few rounds later."""

    Hyper = Hyper
    reference = "Zhu et al., Delayed Gradient Averaging, NeurIPS 2021"
    family = "local steps"
    status = "reconstructed"

    async def worker(self, node: Node) -> None:
        model, under_way = node.initial_model(), deque[tuple[Vector, Activity[Vector]]]()
        for version in count(1):
            trained = await node.train(model, self.hyper.local_steps, reset=False)
            change, model = trained - model, trained
            under_way.append((change, node.spawn(node.all_reduce(node.workers, f"changes {version}", change))))
            if len(under_way) > self.hyper.delay:
                own, total = under_way.popleft()
                model = model + await total / np.float32(len(node.workers)) - own
            node.snapshot(model, version)
