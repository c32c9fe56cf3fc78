"""Synchronous SGD with streamed aggregation: chunks are summed while others are still in flight.

Adapted from Sapio et al.: "Scaling Distributed Machine Learning with In-Network Aggregation", NSDI 2021 (SwitchML).
This is a reconstruction for a WAN: hosts replace the switch, chunks of float32 values replace packets of integers, and
TCP recovers from loss.

    worker:      split g into C chunks;  send chunk k once the mean of chunk k - W has returned
                 when all C have returned:  x = x - lr * mean
    aggregator:  when all children have sent chunk k:  send their mean to the parent or, at the root, to the children

Each step equals one of SSGD, but its upload and download overlap. There are two extensions. `levels: 2` adds an
aggregator at each site, so that one gradient per site crosses the WAN. With `bound: s`, a worker may start a step while
the means of its previous s steps are outstanding, so gradients are at most s steps stale.
"""

from collections import deque
from collections.abc import Mapping
from dataclasses import dataclass, replace
from itertools import count
from typing import Annotated, Literal

import numpy as np
from annotated_types import Ge, Le

from testbed.api import (
    PLAIN_SGD,
    Algorithm,
    Node,
    Options,
    Range,
    RunSettings,
    Task,
    Traits,
    Vector,
    split_evenly,
    weighted_mean,
)


@dataclass(frozen=True)
class Hyper(Options):
    """Hyperparameters of streamed aggregation."""

    chunks: Annotated[int, Ge(1), Le(10_000)] = 32
    """C: number of chunks per gradient."""
    slots: Annotated[int, Ge(1), Le(10_000)] | None = None
    """W: maximum number of a worker's chunks in flight; by default, all, which leaves the window to TCP."""
    levels: Literal[1, 2] = 1
    """Number of levels of aggregators: the server alone, or also one at each site."""
    bound: Annotated[int, Ge(0), Le(1000)] = 0
    """s: staleness bound in steps."""

    def check(self, run: RunSettings) -> None:
        super().check(run)
        if self.bound and run.has_scheduler:
            raise ValueError("with a bound, replicas could read a PyTorch scheduler at different steps; use lr_cosine")


class StreamedAggregation(Algorithm[Hyper]):
    """Synchronous SGD whose gradients are averaged chunk by chunk, on their way through the network."""

    Hyper = Hyper
    roles = ("server", "region")
    site_roles = ("region",)
    resumable = False  # the aggregators have no model
    reference = "based on Sapio et al., Scaling Distributed Machine Learning with In-Network Aggregation, NSDI 2021"
    family = "synchronous"
    status = "reconstructed"
    published = ("chunks", "slots")
    search_space = {"chunks": (4, 16, 64)}
    extension_space = {"bound": Range(1, 8)}

    async def server(self, node: Node) -> None:
        children: dict[str, list[str]] = {}
        for message in await node.gather("join", node.workers):
            children.setdefault(message.meta["child"], []).append(message.sender)
        for region in children if self.hyper.levels == 2 else ():
            node.post(region, "members", meta={"workers": children[region]})
        await self.aggregate(node, {child: len(workers) for child, workers in children.items()}, list(children), "mean")

    async def region(self, node: Node) -> None:
        if self.hyper.levels == 2:
            workers = (await node.recv("members", node.server)).meta["workers"]
            node.spawn(self.aggregate(node, dict.fromkeys(workers, 1), [node.server], "chunk"))
            while True:
                mean = await node.recv("mean", node.server)
                for worker in workers:
                    node.post(worker, "mean", mean.vector, version=mean.version, meta=mean.meta)

    async def aggregate(self, node: Node, weights: Mapping[str, int], targets: list[str], tag: str) -> None:
        """Average the next chunk of each child, and pass it on. The root's rate keeps the replicas identical."""
        while True:
            chunks = await node.gather("chunk", list(weights))
            mean = weighted_mean([chunk.vector for chunk in chunks], list(weights.values()))
            meta = {"lr": node.lr} if node.has_lr_schedule else None
            for target in targets:
                node.post(target, tag, mean, version=chunks[0].version, meta=meta)

    async def worker(self, node: Node) -> None:
        self.model, self.optimiser = node.initial_model(), node.optimiser()
        parent = node.server if self.hyper.levels == 1 else node.nearest("region")
        node.post(node.server, "join", meta={"child": node.name if self.hyper.levels == 1 else parent})
        outstanding: deque[Task[None]] = deque()
        for step in count(1):
            gradient = (await node.gradient(self.model.copy(), raw=True)).vector
            previous = outstanding[-1] if outstanding else None
            outstanding.append(node.spawn(self.stream(node, parent, gradient, step, previous)))
            if len(outstanding) > self.hyper.bound:
                await outstanding.popleft()

    async def stream(self, node: Node, parent: str, gradient: Vector, step: int, previous: Task[None] | None) -> None:
        """Exchange a gradient for the mean once the previous step is complete, and apply it."""
        if previous is not None:
            await previous
        chunks = [gradient[part] for part in split_evenly(len(gradient), min(self.hyper.chunks, len(gradient)))]
        slots, means = min(self.hyper.slots or len(chunks), len(chunks)), []
        for k in range(len(chunks) + slots):
            if k >= slots:
                means.append(await node.recv("mean", parent, version=step))  # of chunk k - W
            if k < len(chunks):
                node.post(parent, "chunk", chunks[k], version=step)
        mean = np.concatenate([message.vector for message in means])
        self.optimiser.step(self.model, mean, means[0].meta.get("lr", node.lr), raw=True)  # x = x - lr * mean
        if node.rank == 0:
            node.snapshot(self.model, step)

    def get_traits(self) -> Traits:
        return replace(
            PLAIN_SGD,
            groups_by_site=self.hyper.levels == 2,
            needs_lr_agreement=False,
        )
