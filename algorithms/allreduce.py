"""Synchronous SGD without a server: gradients are summed around a ring.

Patarasuk, Yuan: "Bandwidth Optimal All-reduce Algorithms for Clusters of Workstations", Journal of Parallel and
Distributed Computing 69(2), 2009; Sergeev, Del Balso: "Horovod", 2018 (arXiv:1802.05799).

    worker i:  g_i = grad of the mean loss of its next mini-batch at W
               G = sum_i g_i, by a reduce-scatter and an all-gather around the ring
               W <- W - lr * G / N

A worker sends 2 (N - 1) / N of a model per step, over one link of the ring. The slowest link sets the pace of every
step, and the delays of all links add up. So the order matters on a WAN: that of the workers' ranks, or one found by
measuring every pair in both directions at the start. The gradient travels in concurrent chunks: while one waits for its
parts to arrive, another uses the link.

`bits: 8` sends a fraction of the bytes: everybody gets a part of all gradients at once, sums it up, and passes the sum
around the ring. What rounding takes away from a gradient is added to the next one.
"""

from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from itertools import combinations, count
from typing import Annotated, Literal

import numpy as np
from annotated_types import Ge, Le

from testbed.api import Algorithm, Node, Vector, parts, rounded


@dataclass(frozen=True)
class Hyper:
    """Hyper-parameters of Allreduce-SGD."""

    chunks: Annotated[int, Ge(1), Le(1024)] = 4
    """Pieces of the gradient that go around the ring concurrently."""
    ring: Literal["ranks", "measured"] = "ranks"
    """The order of the ring: by rank, or by how long a model takes between each pair of workers at the start."""
    bits: Literal[1, 2, 4, 8] | None = None
    """Bits of a number in messages, instead of 32."""
    feedback: bool = True
    """Whether rounding errors are made up for in the next step."""


class Allreduce(Algorithm[Hyper]):
    """One global step per round, with gradients summed around a ring of workers."""

    Hyper = Hyper
    reference = "Patarasuk and Yuan, Bandwidth Optimal All-reduce Algorithms, 2009"
    family = "synchronous"
    status = "faithful"

    async def worker(self, node: Node) -> None:
        model, optimiser = node.initial_model(), node.optimiser()
        ring = list(node.workers) if self.hyper.ring == "ranks" else await self.measured_ring(node)
        missing = np.zeros_like(model)
        for version in count(1):
            gradient = (await node.gradient(model, raw=True)).vector + missing
            chunks = [gradient[piece] for piece in parts(len(gradient), self.hyper.chunks)]
            total = await self.total(node, ring, chunks)
            if self.hyper.bits and self.hyper.feedback:
                missing = gradient - np.concatenate([rounded(chunk, self.hyper.bits, len(ring)) for chunk in chunks])
            optimiser.step(model, total / np.float32(len(ring)), node.lr, raw=True)  # W <- W - lr * G / N
            if node.rank == 0:  # all hold the same model, to the last bit
                node.snapshot(model, version)

    async def total(self, node: Node, ring: list[str], chunks: Sequence[Vector]) -> Vector:
        """Return the sum over the ring; its chunks travel at the same time."""
        sums = [
            node.spawn(node.all_reduce(ring, f"chunk {number}", chunk, bits=self.hyper.bits))
            for number, chunk in enumerate(chunks)
        ]
        return np.concatenate([await chunk for chunk in sums])

    async def measured_ring(self, node: Node) -> list[str]:
        """Pull a model from every other worker, one after the other; the first worker then chooses the order."""
        node.publish(node.initial_model(), 0, name="probe")
        seconds = {}
        for peer in [*node.workers[node.rank + 1 :], *node.workers[: node.rank]]:  # no two begin with the same peer
            await node.pull(peer, name="probe")  # opens the connection
            began = node.now()
            await node.pull(peer, name="probe")
            seconds[peer] = node.now() - began
        await node.send(node.workers[0], "seconds", meta=seconds)
        if node.rank == 0:
            reports = await node.gather("seconds", node.workers)
            order = shortest_ring(node.workers, {message.sender: message.meta for message in reports})
            await node.broadcast(node.workers, "ring", meta={"order": order})
        message = await node.recv("ring", node.workers[0])
        return list(message.meta["order"])


def shortest_ring(workers: Sequence[str], seconds: Mapping[str, Mapping[str, float]]) -> list[str]:
    """Return a ring of fast links: the order of the ranks, with segments reversed for as long as that helps (2-opt)."""

    def slower(a: str, b: str) -> float:
        return max(seconds[a].get(b, 0.0), seconds[b].get(a, 0.0))

    def cost(ring: list[str]) -> tuple[float, float]:
        links = [slower(a, b) for a, b in zip(ring, [*ring[1:], *ring[:1]], strict=True)]
        return sum(links), max(links)  # every part goes all the way round

    ring = list(workers)
    while True:
        cuts = combinations(range(len(ring) + 1), 2)
        candidate = min((ring[:i] + ring[i:j][::-1] + ring[j:] for i, j in cuts), key=cost)
        if cost(candidate) >= cost(ring):
            return ring
        ring = candidate
