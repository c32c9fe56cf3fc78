"""Pull-based AD-PSGD: one-sided averaging with a random peer at every step.

Lian, Zhang, Zhang, Liu: "Asynchronous Decentralized Parallel Stochastic Gradient Descent", ICML 2018
(arXiv:1710.06952). In the paper and in `adpsgd`, averaging is symmetric and passive workers never block. In this
variant only the requester updates its model, and every worker blocks on its pull.

    worker i:  m ~ uniform over neighbours;  pull x_m while computing g = grad at x_i
               x_i <- (x_i + x_m) / 2 - lr * g

Averaging preserves the sum of the models only in expectation.

Failure handling is an extension: a lost neighbour is replaced with its own live neighbours.
"""

from contextlib import suppress
from dataclasses import dataclass, replace
from itertools import count

import numpy as np

from testbed.api import (
    PLAIN_SGD,
    Algorithm,
    GraphChoice,
    GraphOptions,
    Node,
    PeerLostError,
    Traits,
    Vector,
    find_live_neighbours,
)


@dataclass(frozen=True)
class Hyper(GraphOptions):
    """Hyperparameters of pull-based AD-PSGD."""

    graph: GraphChoice = "complete"
    """Communication graph: a topology, a ring ordered by `measured` link times, or edges such as [[w1, w2]]."""


class ADPSGDPull(Algorithm[Hyper]):
    """AD-PSGD with one-sided averaging and blocking pulls."""

    Hyper = Hyper
    reference = "adapted from Lian et al., Asynchronous Decentralized Parallel SGD, 2018, arXiv:1710.06952"
    family = "gossip"
    status = "reconstructed"
    published = ("graph",)
    fault_tolerance = "full"

    async def worker(self, node: Node) -> None:
        model: Vector = await node.join(lambda: model)
        optimiser, graph = node.optimiser(), await GraphOptions.of(self.hyper).find_graph(node)
        ranks = {worker: rank for rank, worker in enumerate(node.workers)}
        lr_scale = node.get_weight(node.name)
        node.publish(model, 0)
        for step in count(1):
            peers = sorted(find_live_neighbours(graph, node.name, node.is_alive), key=ranks.__getitem__)
            pull_task = node.spawn(node.pull(str(node.rng.choice(peers)))) if peers else None
            gradient = await node.gradient(model)
            if pull_task is not None:
                with suppress(PeerLostError):
                    message = await pull_task
                    model = (model + message.vector) / np.float32(2)
                    node.log("averaged", 1, message.sender)
            optimiser.step(model, gradient.vector, lr_scale * node.lr)  # x_i <- (x_i + x_m) / 2 - lr * g
            node.publish(model, step)
            node.snapshot(model, step)

    def get_traits(self) -> Traits:
        return replace(
            PLAIN_SGD,
            follows_weighting=True,
            scored_model="replicas",
            graph=self.hyper.graph_name,
            has_common_rounds=False,
            needs_lr_agreement=False,
        )
