"""AD-PSGD: asynchronous decentralised SGD with pairwise averaging.

Lian, Zhang, Zhang, Liu: "Asynchronous Decentralized Parallel Stochastic Gradient Descent", ICML 2018
(arXiv:1710.06952), algorithm 1, with the active and passive workers of its section on implementation.

    worker i:  g = gradient at a snapshot of x_i;  meanwhile, with one neighbour j:  x_i, x_j <- (x_i + x_j) / 2
               x_i <- x_i - lr * g,  where x_i may have been averaged since the snapshot

The graph is bipartite: every edge joins an active worker (odd rank) and a passive worker (even rank). Only active
workers initiate exchanges, which prevents deadlock. A ring of odd length is not bipartite, so the edge between its last
and first worker is omitted.

A local step may occur during an exchange. Averaging is therefore implemented as x_i <- x_i + (x_j - x_sent) / 2, which
preserves both that step and the sum x_i + x_j.

Exchanges are full-duplex, which can halve their duration. A slow link does not block other neighbours: if an exchange
with a third worker intervenes, the updated model is resent. `at_once: false` sends the two models sequentially, as in
facebookresearch/stochastic_gradient_push.

An active worker starts one exchange per gradient, so a slow link stalls it. This follows the paper, in which the
computation thread blocks until the communication thread has fetched and applied the previous gradient. `ahead` allows
more steps per exchange. Passive workers block only with `paced: all`, which mimics public implementations in which
every worker takes one step per exchange.

Failure handling is an extension: a worker, even a passive one, replaces a lost neighbour with the next live worker
along the ring, which keeps the graph connected. A restarted worker begins with a peer's model.
"""

from collections.abc import Sequence
from contextlib import suppress
from dataclasses import dataclass
from itertools import count
from typing import Annotated, Literal

import numpy as np
from annotated_types import Ge, Le

from testbed.api import Algorithm, Message, Node, PeerLostError, Task, Vector, build_ring


@dataclass(frozen=True)
class Hyper:
    """Hyperparameters of AD-PSGD."""

    graph: Literal["ring", "exponential"] = "ring"
    """Communication graph: a ring, or a ring with chords at offsets 3, 5, 9, 17, ..."""
    ahead: Annotated[int, Ge(0), Le(1_000_000)] = 1
    """Maximum number of steps that an active worker takes during one exchange; 0 means unlimited."""
    paced: Literal["active", "all"] = "active"
    """Workers that block on exchanges; with `all`, passive workers take one step per exchange."""
    at_once: bool = True
    """Whether exchanges are full-duplex; otherwise the passive worker sends after receiving."""


class ADPSGD(Algorithm[Hyper]):
    """Asynchronous decentralised SGD with random pairwise averaging."""

    Hyper = Hyper
    reference = "Lian et al., Asynchronous Decentralized Parallel SGD, 2018, arXiv:1710.06952"
    family = "gossip"
    status = "faithful"
    fault_tolerance = "full"

    async def worker(self, node: Node) -> None:
        model: Vector = await node.join(lambda: model)
        optimiser, sent = node.optimiser(), model

        def get_model() -> Vector:
            nonlocal sent
            sent = model.copy()
            return sent

        def average(message: Message) -> None:
            np.add(model, (message.vector - sent) / 2, out=model)  # x_i <- (x_i + x_j) / 2, preserving local steps
            node.log("averaged", 1, message.sender)

        node.on_exchange(get_model, average, at_once=self.hyper.at_once)
        neighbours = self.find_partners(node)

        def repair_graph(*_: object) -> None:
            neighbours[:] = self.find_partners(node)
            if self.hyper.paced == "all":
                node.post(node.name, "exchanged")  # a passive worker may be waiting for a lost neighbour

        node.on_membership_change(repair_graph)
        exchange: Task[Message] | None = None
        steps_ahead = 0  # since the current exchange started
        for step in count(1):
            if exchange is not None and (exchange.done or steps_ahead == self.hyper.ahead > 0):
                with suppress(PeerLostError):
                    partner = (await exchange).sender
                    if self.hyper.paced == "all":
                        await node.send(partner, "exchanged")
                exchange = None
            if neighbours and exchange is None:
                exchange = node.spawn(node.exchange(neighbours[int(node.rng.integers(len(neighbours)))]))
                steps_ahead = 0
            if not neighbours and self.hyper.paced == "all" and step > 1 and node.live_peers:
                await node.recv("exchanged")
            gradient = await node.gradient(model)
            steps_ahead += 1
            optimiser.step(model, gradient.vector, node.lr)  # x_i <- x_i - lr * g
            node.snapshot(model, step)

    def find_partners(self, node: Node) -> list[str]:
        """Return the workers with which this worker initiates exchanges."""
        partners = []
        for name in self.neighbours(node.workers, node.rank):
            if not node.is_alive(name):
                partners += find_next_live(node, name)
            elif node.rank % 2 == 1:
                partners.append(name)
        return partners

    def neighbours(self, workers: Sequence[str], rank: int) -> list[str]:
        """Return the neighbours of a worker."""
        size = len(workers)
        distances = [1]
        if self.hyper.graph == "exponential":
            distances += [1 + 2**power for power in range(1, size.bit_length()) if 1 + 2**power < size]
        return build_ring(workers, distances, closed=size % 2 == 0)[workers[rank]]


def find_next_live(node: Node, lost: str) -> list[str]:
    """Return the first live peer beyond a lost neighbour on the ring, or an empty list."""
    size, rank = len(node.workers), node.workers.index(lost)
    direction = 1 if (rank - node.rank) % size <= size // 2 else -1
    beyond = (node.workers[(rank + direction * distance) % size] for distance in range(1, size))
    return [name for name in beyond if name != node.name and node.is_alive(name)][:1]
