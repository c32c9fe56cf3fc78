"""NoLoCo: DiLoCo with random pairwise averaging instead of all-reduce.

Kolehmainen et al.: "NoLoCo: No-all-reduce Low Communication Training Method for Large Models", 2025
(arXiv:2506.10911).

    each round, draw a random matching from a shared seed;  worker i, paired with j:
        G_i = x_i after H local steps - x_i;  exchange (x_i, G_i) with peer j
        v_i = m v_i + eta (G_i + G_j) / 2 + c ((x_i + x_j) / 2 - x_i)
        x_i = x_i + v_i

A worker synchronises only with its partner. With an odd number of workers, one is unpaired in each round.

The paper also routes activations randomly between pipeline stages, which adds mixing. Pipeline parallelism is not
modelled, so this variant is weaker. The reference code and summaries of the paper disagree on c.
"""

from dataclasses import dataclass, replace
from itertools import count
from typing import Annotated

import numpy as np
from annotated_types import Ge, Gt, Le, Lt

from testbed.api import PLAIN_SGD, Algorithm, EpochOptions, Node, Range, Traits, weighted_mean


@dataclass(frozen=True)
class Hyper(EpochOptions):
    """Hyperparameters of NoLoCo."""

    local_steps: Annotated[int, Ge(1), Le(1_000_000)] = 50
    """H: local steps per round."""
    outer_lr: Annotated[float, Gt(0)] = 0.7
    """eta: outer learning rate."""
    outer_momentum: Annotated[float, Ge(0), Lt(1)] = 0.5
    """m: outer momentum."""
    attraction: Annotated[float, Ge(0)] = 0.7
    """c: weight of the consensus term, which pulls a pair of models towards their mean."""


class NoLoCo(Algorithm[Hyper]):
    """DiLoCo with random pairwise averaging instead of all-reduce."""

    Hyper = Hyper
    reference = "Kolehmainen et al., NoLoCo: No-all-reduce Low Communication Training, 2025, arXiv:2506.10911"
    family = "local steps"
    status = "reconstructed"
    published = ("local_steps", "outer_lr", "outer_momentum", "attraction")
    search_space = {"local_steps": Range(2, 200), "outer_lr": Range(0.2, 1.5), "attraction": Range(0.2, 1.0)}

    async def worker(self, node: Node) -> None:
        lr, momentum = np.float32(self.hyper.outer_lr), np.float32(self.hyper.outer_momentum)
        consensus_weight = np.float32(self.hyper.attraction)
        model = node.initial_model()
        velocity = np.zeros_like(model)
        for version in count(1):
            delta = await node.train(model, self.hyper.local_steps, reset=False) - model  # G_i
            partner = self.partner(node, version)
            await node.send(partner, "swap", np.concatenate([model, delta]), version=version)
            message = await node.recv("swap", partner, version=version)
            peer_model, peer_delta = np.split(message.vector, 2)
            delta, mean_model = weighted_mean([delta, peer_delta]), weighted_mean([model, peer_model])
            velocity = momentum * velocity + lr * delta + consensus_weight * (mean_model - model)
            model = model + velocity
            node.snapshot(model, version)

    def partner(self, node: Node, version: int) -> str:
        """Return this worker's partner for a round, or the worker itself if it is unpaired."""
        order = np.random.default_rng(version).permutation(len(node.workers)).tolist()  # identical on all workers
        index = order.index(node.rank) ^ 1  # pairs are (0, 1), (2, 3), ...
        return node.workers[order[index]] if index < len(order) else node.name

    def get_traits(self) -> Traits:
        return replace(PLAIN_SGD, scored_model="replicas", needs_lr_agreement=False)
