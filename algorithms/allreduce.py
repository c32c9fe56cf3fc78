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

`timeout`, `quorum` and rejoining workers are extensions in the manner of Elastic Horovod; see `testbed.api.Group`. They
apply once the ring has been measured.
"""

from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from itertools import combinations
from typing import Annotated, Literal

import numpy as np
from annotated_types import Ge, Le

from testbed.api import Algorithm, Group, GroupOptions, Node, fake_quantise, split_evenly


@dataclass(frozen=True)
class Hyper(GroupOptions):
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
    fault_tolerance = "quorum"

    async def worker(self, node: Node) -> None:
        model, optimiser = node.initial_model(), node.optimiser()
        group, residual, bits = Group(node, self.hyper, [model], optimiser), np.zeros_like(model), self.hyper.bits
        if self.hyper.ring == "measured" and not node.restarted:
            group.members = await self.measured_ring(node)
        while True:
            gradient = (await node.gradient(model, raw=True)).vector + residual
            mean = await group.average(lambda _: ("chunk", bits), gradient, self.hyper.chunks)  # G / N
            if bits and self.hyper.feedback and group.contributed:
                chunks = [gradient[part] for part in split_evenly(len(gradient), self.hyper.chunks)]
                residual = gradient - np.concatenate([fake_quantise(part, bits, len(group.members)) for part in chunks])
            optimiser.step(model, mean, node.lr, raw=True)  # W <- W - lr * G / N
            group.snapshot(model)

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
