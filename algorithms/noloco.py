"""NoLoCo: DiLoCo without an all-reduce, in which workers follow each other in changing pairs.

Kolehmainen et al.: "NoLoCo: No-all-reduce Low Communication Training Method for Large Models", 2025
(arXiv:2506.10911).

    all draw the same random pairs for a round;  worker i, with j:
        G_i = x_i after H local steps - x_i;  swap x_i and G_i for those of j
        v_i = m v_i + e (G_i + G_j) / 2 + c ((x_i + x_j) / 2 - x_i)
        x_i = x_i + v_i

So nobody waits for a third. With an odd number of workers, one is on its own in each round.

The authors also send activations at random between the workers' pipeline stages, which mixes the models further. There
are no such stages here, so this is a weaker method than theirs. The public code and summaries of the paper differ in c.
"""

from dataclasses import dataclass
from itertools import count
from typing import Annotated

import numpy as np
from annotated_types import Ge, Gt, Le, Lt

from testbed.api import Algorithm, Node, weighted_mean


@dataclass(frozen=True)
class Hyper:
    """Hyper-parameters of NoLoCo."""

    local_steps: Annotated[int, Ge(1), Le(1_000_000)] = 50
    """H: local steps in a round."""
    outer_lr: Annotated[float, Gt(0)] = 0.7
    """e: how far a pair follows its mean change."""
    outer_momentum: Annotated[float, Ge(0), Lt(1)] = 0.5
    """m: momentum of the steps of a pair."""
    attraction: Annotated[float, Ge(0)] = 0.7
    """c: how far the models of a pair move towards their mean."""


class NoLoCo(Algorithm[Hyper]):
    """Many local steps, then a step together with one random worker."""

    Hyper = Hyper
    reference = "Kolehmainen et al., NoLoCo: No-all-reduce Low Communication Training, 2025, arXiv:2506.10911"
    family = "local steps"
    status = "reconstructed"

    async def worker(self, node: Node) -> None:
        lr, momentum = np.float32(self.hyper.outer_lr), np.float32(self.hyper.outer_momentum)
        attraction = np.float32(self.hyper.attraction)
        model = node.initial_model()
        velocity = np.zeros_like(model)
        for version in count(1):
            change = await node.train(model, self.hyper.local_steps, reset=False) - model  # G_i
            partner = self.partner(node, version)
            await node.send(partner, "swap", np.concatenate([model, change]), version=version)
            swapped = await node.recv("swap", partner, version=version)
            other, others_change = np.split(swapped.vector, 2)
            change, middle = weighted_mean([change, others_change]), weighted_mean([model, other])
            velocity = momentum * velocity + lr * change + attraction * (middle - model)
            model = model + velocity
            node.snapshot(model, version)

    def partner(self, node: Node, version: int) -> str:
        """Return the other one of this worker's pair, or itself."""
        order = np.random.default_rng(version).permutation(len(node.workers)).tolist()  # the same on all
        place = order.index(node.rank) ^ 1  # 0 and 1 are a pair, 2 and 3, ...
        return node.workers[order[place]] if place < len(order) else node.name
