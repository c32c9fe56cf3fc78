"""Prague: workers average in small groups formed by a generator.

Luo, He, Zhuo, Qian: "Prague: High-Performance Heterogeneity-Aware Asynchronous Decentralized Training", ASPLOS
2020 (10.1145/3373376.3378499). The ideas are the paper's; the generator's bookkeeping is a new implementation.

    worker i:    x_i <- x_i - lr * g;  G = the next group with i in it;  P-Reduce:  x_i <- (1/|G|) sum_{j in G} x_j
    generator:   on a request of i, if no group with i is scheduled (the Group Buffer):
                 random:  schedule a random group with i
                 smart:   divide all idle workers into groups at once (Global Division), except those that have asked
                          for fewer groups than i by `lag` or more (the slow worker's filter);
                          first across sites, one head of each and the rest among themselves, then within each site

A worker is idle if no group is scheduled for it, usually because it is still computing. A group stays in the buffer
until its P-Reduce is done, so nobody is put into another one while a slow link delays the first. A worker that computes
as fast as the fastest but is behind has only waited for others, so it is credited with as many requests as they made.

Groups are scheduled one after the other and every worker takes its groups in that order, so two that share a worker
never run at the same time, and there are no cycles of waiting workers.
"""

from collections.abc import Iterable
from dataclasses import dataclass
from itertools import count
from typing import Annotated, Literal

import numpy as np
from annotated_types import Ge, Le

from testbed.api import Algorithm, Node


@dataclass(frozen=True)
class Hyper:
    """Hyper-parameters of Prague."""

    size: Annotated[int, Ge(1), Le(10_000)] = 3
    """Workers in a group; but a site's own group (smart generator) holds all that are idle there."""
    generator: Literal["smart", "random"] = "smart"
    """How groups are formed."""
    lag: Annotated[int, Ge(1), Le(1_000_000)] = 4
    """Workers this many requests behind are left out of a division."""


class Prague(Algorithm[Hyper]):
    """Local steps, and averages within changing groups of workers."""

    Hyper = Hyper
    roles = ("generator",)
    reference = "Luo et al., Prague, ASPLOS 2020, 10.1145/3373376.3378499"
    family = "gossip"
    status = "reconstructed"

    async def worker(self, node: Node) -> None:
        model, optimiser, generator = node.initial_model(), node.optimiser(), node.members("generator")[0]
        for step in count(1):
            began = node.now()
            gradient = await node.gradient(model)
            optimiser.step(model, gradient.vector, node.lr)  # x_i <- x_i - lr * g
            await node.send(generator, "told", meta={"done": 0, "seconds": node.now() - began})  # and ask for a group
            scheduled = await node.recv("group", generator)
            group = scheduled.meta["members"]
            node.note("group", len(group))
            if len(group) > 1:
                total = await node.all_reduce(group, f"P-Reduce {scheduled.version}", model)
                model = total / np.float32(len(group))  # x_i <- (1/|G|) sum_{j in G} x_j
            await node.send(generator, "told", meta={"done": scheduled.version})
            node.snapshot(model, step)

    async def generator(self, node: Node) -> None:
        self.buffer: dict[str, dict[int, list[str]]] = {worker: {} for worker in node.workers}
        self.requests, self.numbers, seconds = dict.fromkeys(node.workers, 0), count(1), dict[str, float]()
        while True:
            message = await node.recv("told")
            worker, done = message.sender, message.meta["done"]
            if done:
                del self.buffer[worker][done]
                continue
            self.requests[worker] += 1
            seconds[worker] = message.meta["seconds"]
            if seconds[worker] < 1.5 * min(seconds.values()):
                self.requests[worker] = max(self.requests.values())
            if not self.buffer[worker]:
                self.schedule(node, worker)
            number, group = next(iter(self.buffer[worker].items()))
            node.spawn(node.send(worker, "group", version=number, meta={"members": group}))

    def behind(self, worker: str, requests: int) -> bool:
        """The slow worker's filter, compared with a worker that has made so many requests."""
        return requests - self.requests[worker] >= self.hyper.lag

    def schedule(self, node: Node, worker: str) -> None:
        """Put at least one group with this worker into the buffer."""
        if self.hyper.generator == "random":
            others = self.shuffled(node, [peer for peer in node.workers if peer != worker])
            self.append([worker, *others[: self.hyper.size - 1]])
            return
        idle = [peer for peer in node.workers if not self.buffer[peer] and not self.behind(peer, self.requests[worker])]
        sites = [[peer for peer in site if peer in idle] for site in node.sites]
        sites = [site for site in sites if site]
        if len(sites) in (1, len(idle)):  # all in one site, or each in its own
            self.divide(node, idle)
            return
        shuffled = [self.shuffled(node, site) for site in sites]
        self.divide(node, [site[0] for site in shuffled])  # inter: the heads across sites
        for site in shuffled:
            self.divide(node, site[1:])
        most = max(self.requests.values())
        for site in sites:  # intra: within each site, without those that the rest would have to wait for
            if ready := [peer for peer in site if not self.behind(peer, most)]:
                self.append(ready)

    def divide(self, node: Node, workers: list[str]) -> None:
        """Form disjoint random groups of the configured size; the last one may be smaller."""
        mixed = self.shuffled(node, workers)
        for first in range(0, len(mixed), self.hyper.size):
            self.append(mixed[first : first + self.hyper.size])

    def append(self, group: list[str]) -> None:
        """Schedule a group as the next one of all its members."""
        number = next(self.numbers)
        for worker in group:
            self.buffer[worker][number] = sorted(group)

    def shuffled(self, node: Node, workers: Iterable[str]) -> list[str]:
        return [str(worker) for worker in node.rng.permutation(list(workers))]
