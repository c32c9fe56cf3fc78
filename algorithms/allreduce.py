"""Synchronous SGD with ring all-reduce.

Patarasuk, Yuan: "Bandwidth Optimal All-reduce Algorithms for Clusters of Workstations", Journal of Parallel and
Distributed Computing 69(2), 2009; Sergeev, Del Balso: "Horovod", 2018 (arXiv:1802.05799).

    worker i:  g_i = grad of the mean loss of its next mini-batch at W
               G = sum_i g_i, by a reduce-scatter and an all-gather around the ring
               W <- W - lr * G / N

Each worker sends 2 (N - 1) / N times the model size per step to its successor. The slowest link limits throughput and
the latencies of all links add up, so the ring order matters on a WAN. It is either rank order, or optimised from
pairwise transfer times measured in both directions at startup. The gradient is reduced in concurrent chunks to hide
latency.

`bits: 8` enables quantisation: an all-to-all gives each worker one shard of every gradient, and the reduced shards are
all-gathered around the ring. The quantisation error is added to the next gradient (error feedback).
"""

from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from itertools import combinations, count
from typing import Annotated, Literal

import numpy as np
from annotated_types import Ge, Le

from testbed.api import Algorithm, Node, Vector, fake_quantise, split_evenly


@dataclass(frozen=True)
class Hyper:
    """Hyperparameters of Allreduce-SGD."""

    chunks: Annotated[int, Ge(1), Le(1024)] = 4
    """Number of gradient chunks that are reduced concurrently."""
    ring: Literal["ranks", "measured"] = "ranks"
    """Ring order: by rank, or optimised from pairwise transfer times measured at startup."""
    bits: Literal[1, 2, 4, 8] | None = None
    """Quantisation bit width; by default values are sent as float32."""
    feedback: bool = True
    """Whether to apply error feedback to the quantisation error."""


class Allreduce(Algorithm[Hyper]):
    """Synchronous data-parallel SGD with ring all-reduce."""

    Hyper = Hyper
    reference = "Patarasuk and Yuan, Bandwidth Optimal All-reduce Algorithms, 2009"
    family = "synchronous"
    status = "faithful"

    async def worker(self, node: Node) -> None:
        model, optimiser = node.initial_model(), node.optimiser()
        ring = list(node.workers) if self.hyper.ring == "ranks" else await self.measured_ring(node)
        residual = np.zeros_like(model)
        for version in count(1):
            gradient = (await node.gradient(model, raw=True)).vector + residual
            chunks = [gradient[part] for part in split_evenly(len(gradient), self.hyper.chunks)]
            total = await self.total(node, ring, chunks)
            if self.hyper.bits and self.hyper.feedback:
                sent = np.concatenate([fake_quantise(chunk, self.hyper.bits, len(ring)) for chunk in chunks])
                residual = gradient - sent
            optimiser.step(model, total / np.float32(len(ring)), node.lr, raw=True)  # W <- W - lr * G / N
            if node.rank == 0:  # replicas are bitwise identical
                node.snapshot(model, version)

    async def total(self, node: Node, ring: list[str], chunks: Sequence[Vector]) -> Vector:
        """All-reduce the chunks concurrently and concatenate the sums."""
        bits = self.hyper.bits
        tasks = [node.spawn(node.all_reduce(ring, f"chunk {i}", chunk, bits=bits)) for i, chunk in enumerate(chunks)]
        return np.concatenate([await task for task in tasks])

    async def measured_ring(self, node: Node) -> list[str]:
        """Time a model transfer from each peer in turn, and return the ring order computed by rank 0."""
        node.publish(node.initial_model(), 0, name="probe")
        times = {}
        for peer in [*node.workers[node.rank + 1 :], *node.workers[: node.rank]]:  # staggered to avoid contention
            await node.pull(peer, name="probe")  # opens the connection
            start = node.now()
            await node.pull(peer, name="probe")
            times[peer] = node.now() - start
        await node.send(node.workers[0], "seconds", meta=times)
        if node.rank == 0:
            reports = await node.gather("seconds", node.workers)
            order = find_shortest_ring(node.workers, {message.sender: message.meta for message in reports})
            await node.broadcast(node.workers, "ring", meta={"order": order})
        return list((await node.recv("ring", node.workers[0])).meta["order"])


def find_shortest_ring(workers: Sequence[str], seconds: Mapping[str, Mapping[str, float]]) -> list[str]:
    """Minimise the total transfer time of a ring by 2-opt local search, starting from rank order."""

    def link_cost(a: str, b: str) -> float:
        return max(seconds[a].get(b, 0.0), seconds[b].get(a, 0.0))

    def cost(ring: list[str]) -> tuple[float, float]:
        links = [link_cost(a, b) for a, b in zip(ring, [*ring[1:], *ring[:1]], strict=True)]
        return sum(links), max(links)  # every shard traverses the entire ring

    ring = list(workers)
    while True:
        cuts = combinations(range(len(ring) + 1), 2)
        candidate = min((ring[:i] + ring[i:j][::-1] + ring[j:] for i, j in cuts), key=cost)
        if cost(candidate) >= cost(ring):
            return ring
        ring = candidate
