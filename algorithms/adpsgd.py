"""AD-PSGD: workers average with one neighbour at a time while they compute.

Lian, Zhang, Zhang, Liu: "Asynchronous Decentralized Parallel Stochastic Gradient Descent", ICML 2018
(arXiv:1710.06952), algorithm 1, with the active and passive workers of its section on implementation.

    worker i:  g = gradient at a snapshot of x_i;  meanwhile, with one neighbour j:  x_i, x_j <- (x_i + x_j) / 2
               x_i <- x_i - lr * g,  where x_i may have been averaged since the snapshot

Every edge of the graph joins an active worker (odd rank) and a passive one (even rank), and only active ones start an
exchange, so there are no cycles of waiting workers. With an odd number of workers a closed ring cannot be split like
this; it is left open between the last worker and the first.

A worker may take a step between giving its model and taking the other's. Averaging is therefore done as
x_i <- x_i + (x_j - what was given) / 2, which loses no gradient and keeps the sum x_i + x_j.

Both models of an exchange travel at the same time, which takes half the time at best. A slow link holds up nobody else:
after an exchange with a third worker in the meantime, the newer model is sent again. Public code (facebookresearch's
stochastic_gradient_push) sends one model and then the other, which is `at_once: false` here.

An active worker starts an exchange together with a gradient, and the next gradient together with the next exchange: in
the paper the communicating thread also applies the gradients, and the computing one waits until its last gradient was
fetched. So a slow link holds up the active worker. `ahead` lets it continue for longer. A passive one never waits,
unless `paced` says so: public implementations pair up all workers, so that each takes one step per exchange.
"""

from collections.abc import Sequence
from dataclasses import dataclass
from itertools import count
from typing import Annotated, Literal

import numpy as np
from annotated_types import Ge, Le

from testbed.api import Activity, Algorithm, Message, Node, Vector, ring


@dataclass(frozen=True)
class Hyper:
    """Hyper-parameters of AD-PSGD."""

    graph: Literal["ring", "exponential"] = "ring"
    """Neighbours: only adjacent workers, or also those at distances of 3, 5, 9, 17, ..."""
    ahead: Annotated[int, Ge(0), Le(1_000_000)] = 1
    """Maximum steps of an active worker during an exchange, after which it waits; 0 sets no limit."""
    paced: Literal["active", "all"] = "active"
    """Who waits for exchanges: only active workers, or passive ones too, which then take one step per exchange."""
    at_once: bool = True
    """Whether both models of an exchange travel at the same time, or the passive worker's after the active one's."""


class ADPSGD(Algorithm[Hyper]):
    """Pairwise averaging with a random neighbour while computing."""

    Hyper = Hyper
    reference = "Lian et al., Asynchronous Decentralized Parallel SGD, 2018, arXiv:1710.06952"
    family = "gossip"
    status = "faithful"

    async def worker(self, node: Node) -> None:
        model, optimiser = node.initial_model(), node.optimiser()
        given = model

        def give() -> Vector:
            nonlocal given
            given = model.copy()
            return given

        def take(message: Message) -> None:
            np.add(model, (message.vector - given) / 2, out=model)  # x_i <- (x_i + x_j) / 2, and the steps since `give`
            node.note("averaged", 1, message.sender)

        node.on_exchange(give, take, at_once=self.hyper.at_once)
        neighbours = self.neighbours(node.workers, node.rank) if node.rank % 2 == 1 else []
        averaging: Activity[Message] | None = None
        since = 0  # steps since the exchange began
        for step in count(1):
            if averaging is not None and (averaging.done or since == self.hyper.ahead > 0):
                partner = (await averaging).sender
                averaging = None
                if self.hyper.paced == "all":
                    await node.send(partner, "exchanged")
            if neighbours and averaging is None:
                averaging = node.spawn(node.exchange(neighbours[int(node.rng.integers(len(neighbours)))]))
                since = 0
            if not neighbours and self.hyper.paced == "all" and step > 1 and len(node.workers) > 1:
                await node.recv("exchanged")
            gradient = await node.gradient(model)
            since += 1
            optimiser.step(model, gradient.vector, node.lr)  # x_i <- x_i - lr * g
            node.snapshot(model, step)

    def neighbours(self, workers: Sequence[str], rank: int) -> list[str]:
        """Return the passive workers that an active one exchanges with."""
        size = len(workers)
        distances = [1]
        if self.hyper.graph == "exponential":
            distances += [1 + 2**power for power in range(1, size.bit_length()) if 1 + 2**power < size]
        return ring(workers, distances, closed=size % 2 == 0)[workers[rank]]
