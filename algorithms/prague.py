"""Prague: decentralised SGD with partial all-reduce (P-Reduce) in dynamically generated groups.

Luo, He, Zhuo, Qian: "Prague: High-Performance Heterogeneity-Aware Asynchronous Decentralized Training", ASPLOS
2020 (10.1145/3373376.3378499). The group generator's bookkeeping is reconstructed.

    worker i:    x_i <- x_i - lr * g;  G = next group containing i;  P-Reduce:  x_i <- (1/|G|) sum_{j in G} x_j
    generator:   on a request from i, if its Group Buffer is empty:
                 random:  schedule a random group containing i
                 smart:   partition all idle workers into groups (Global Division), excluding those that are at least
                          `lag` requests behind i (slowdown filter)
                          inter phase:  group one head worker per site across sites, and the rest within their site
                          intra phase:  one group per site

A worker is idle if it has no scheduled group, usually because it is still computing. A group stays in the buffer until
its P-Reduce completes, so workers delayed by a slow link are not assigned to further groups. A fast worker can fall
behind only by waiting for others, so its request counter is advanced to the maximum.

All workers process their groups in the global scheduling order, which serialises overlapping groups and prevents
deadlock.
"""

from collections.abc import Iterable
from dataclasses import dataclass
from itertools import count
from typing import Annotated, Literal

import numpy as np
from annotated_types import Ge, Le

from testbed.api import Algorithm, Node, Range


@dataclass(frozen=True)
class Hyper:
    """Hyperparameters of Prague."""

    size: Annotated[int, Ge(1), Le(10_000)] = 3
    """Group size. Intra-site groups of the smart generator instead contain all idle workers of the site."""
    generator: Literal["smart", "random"] = "smart"
    """Group generation strategy."""
    lag: Annotated[int, Ge(1), Le(1_000_000)] = 4
    """Slowdown filter threshold: workers this many requests behind are excluded from a division."""


class Prague(Algorithm[Hyper]):
    """Decentralised SGD with partial all-reduce in dynamic groups."""

    Hyper = Hyper
    roles = ("generator",)
    reference = "Luo et al., Prague, ASPLOS 2020, 10.1145/3373376.3378499"
    family = "gossip"
    status = "reconstructed"
    search_space = {"size": Range(2, 8), "lag": Range(1, 16)}

    async def worker(self, node: Node) -> None:
        model, optimiser, generator = node.initial_model(), node.optimiser(), node.members("generator")[0]
        for step in count(1):
            start = node.now()
            gradient = await node.gradient(model)
            optimiser.step(model, gradient.vector, node.lr)  # x_i <- x_i - lr * g
            await node.send(generator, "told", meta={"done": 0, "seconds": node.now() - start})  # request a group
            reply = await node.recv("group", generator)
            group = reply.meta["members"]
            node.log("group", len(group))
            if len(group) > 1:
                total = await node.all_reduce(group, f"P-Reduce {reply.version}", model)
                model = total / np.float32(len(group))  # x_i <- (1/|G|) sum_{j in G} x_j
            await node.send(generator, "told", meta={"done": reply.version})
            node.snapshot(model, step)

    async def generator(self, node: Node) -> None:
        self.buffer: dict[str, dict[int, list[str]]] = {worker: {} for worker in node.workers}
        self.requests, self.group_ids, step_times = dict.fromkeys(node.workers, 0), count(1), dict[str, float]()
        while True:
            message = await node.recv("told")
            worker, done = message.sender, message.meta["done"]
            if done:
                del self.buffer[worker][done]
                continue
            self.requests[worker] += 1
            step_times[worker] = message.meta["seconds"]
            if step_times[worker] < 1.5 * min(step_times.values()):
                self.requests[worker] = max(self.requests.values())
            if not self.buffer[worker]:
                self.schedule(node, worker)
            group_id, group = next(iter(self.buffer[worker].items()))
            node.spawn(node.send(worker, "group", version=group_id, meta={"members": group}))

    def behind(self, worker: str, requests: int) -> bool:
        """Return whether a worker is at least `lag` behind a request count (slowdown filter)."""
        return requests - self.requests[worker] >= self.hyper.lag

    def schedule(self, node: Node, worker: str) -> None:
        """Schedule at least one group that contains `worker`."""
        if self.hyper.generator == "random":
            others = self.shuffled(node, [peer for peer in node.workers if peer != worker])
            self.append([worker, *others[: self.hyper.size - 1]])
            return
        idle = [peer for peer in node.workers if not self.buffer[peer] and not self.behind(peer, self.requests[worker])]
        sites = [[peer for peer in site if peer in idle] for site in node.sites]
        sites = [site for site in sites if site]
        if len(sites) in (1, len(idle)):  # a single site, or one worker per site
            self.divide(node, idle)
            return
        shuffled = [self.shuffled(node, site) for site in sites]
        self.divide(node, [site[0] for site in shuffled])  # inter phase: head workers
        for site in shuffled:
            self.divide(node, site[1:])
        max_requests = max(self.requests.values())
        for site in sites:  # intra phase, excluding stragglers
            if ready := [peer for peer in site if not self.behind(peer, max_requests)]:
                self.append(ready)

    def divide(self, node: Node, workers: list[str]) -> None:
        """Form disjoint random groups of the configured size; the last one may be smaller."""
        order = self.shuffled(node, workers)
        for start in range(0, len(order), self.hyper.size):
            self.append(order[start : start + self.hyper.size])

    def append(self, group: list[str]) -> None:
        """Append a group to the buffer of each of its members."""
        group_id = next(self.group_ids)
        for worker in group:
            self.buffer[worker][group_id] = sorted(group)

    def shuffled(self, node: Node, workers: Iterable[str]) -> list[str]:
        return [str(worker) for worker in node.rng.permutation(list(workers))]
