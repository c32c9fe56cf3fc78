"""Synchronous SGD with sharded parameter servers and bandwidth-aware load balancing.

Adapted from Cai, Yang, Sun, Zhang, Yu: "Adaptive Load Balancing for Parameter Servers in Distributed Machine Learning
over Heterogeneous Networks", ZTE Communications 21(1), 2023 (10.12142/ZTECOM.202301009). Only the abstract was
available, so the balancing rule is not taken from the paper:

    worker i:        push shard s of g_i to each server s;  pull the averaged shards;  take an optimiser step
    server s:        r_s = minimum throughput over all workers
    every q rounds:  resize shard s to r_s / sum r of the model, if this cuts the longest transfer time by 10%

The result equals SSGD for any sharding. The optimiser runs on the workers, so resharding migrates no state. Place the
servers in the network specification: `roles: {server: [s1, s2]}`.
"""

from collections.abc import Sequence
from dataclasses import dataclass, replace
from itertools import count
from typing import Annotated

import numpy as np
from annotated_types import Ge, Le

from testbed.api import PLAIN_SGD, Algorithm, Message, Node, Traits, apportion, weighted_mean

MIN_RATE_FRACTION = 0.02
"""Lower bound on a server's fraction of the total throughput, so that it keeps a shard large enough to measure."""


@dataclass(frozen=True)
class Hyper:
    """Hyperparameters of sharded SSGD."""

    every: Annotated[int, Ge(0), Le(1_000_000)] = 20
    """q: rebalancing period in rounds; 0 keeps the shards equal."""


class ShardedSSGD(Algorithm[Hyper]):
    """Synchronous SGD with parameter server shards sized by bandwidth."""

    Hyper = Hyper
    roles = ("server",)
    resumable = False  # the servers have no model
    reference = "based on Cai et al., Adaptive Load Balancing for Parameter Servers, 2023, 10.12142/ZTECOM.202301009"
    family = "synchronous"
    status = "reconstructed"
    published = ("every",)

    async def server(self, node: Node) -> None:
        delays = [seconds for _, seconds in await self.timed(node, "hello", 0)]
        rates = np.zeros(len(delays))
        for version in count(1):
            received = await self.timed(node, "part", version)
            times = np.maximum([seconds - delay for (_, seconds), delay in zip(received, delays, strict=True)], 1e-6)
            measured = received[0][0].vector.nbytes / times
            rates = (rates + measured) / 2 if version > 1 else measured
            mean = weighted_mean([shard.vector for shard, _ in received])
            meta = {"rate": float(rates.min())}
            if node.has_lr_schedule:  # one server's rate keeps the replicas identical
                meta["lr"] = node.lr
            await node.broadcast(node.workers, "mean", mean, version=version, meta=meta)

    async def timed(self, node: Node, tag: str, version: int) -> list[tuple[Message, float]]:
        """Receive one message from each worker, paired with its transfer time in seconds."""

        async def receive(worker: str) -> tuple[Message, float]:
            message = await node.recv(tag, worker, version=version)
            return message, node.now() - message.meta["sent"]

        tasks = [node.spawn(receive(worker)) for worker in node.workers]
        return [await task for task in tasks]

    async def worker(self, node: Node) -> None:
        model, optimiser, servers = node.initial_model(), node.optimiser(), node.members("server")
        await node.broadcast(servers, "hello", meta={"sent": node.now()})
        sizes = apportion([1.0] * len(servers), len(model))
        for version in count(1):
            gradient = await node.gradient(model, raw=True)
            for server, shard in zip(servers, np.split(gradient.vector, np.cumsum(sizes)[:-1]), strict=True):
                node.spawn(node.send(server, "part", shard, version=version, meta={"sent": node.now()}))
            means = await node.gather("mean", servers, version=version)
            mean = np.concatenate([message.vector for message in means])
            optimiser.step(model, mean, means[0].meta.get("lr", node.lr), raw=True)
            if self.hyper.every and version % self.hyper.every == 0:
                sizes = self.new_sizes(sizes, [message.meta["rate"] for message in means])  # identical on all workers
            if node.rank == 0:
                node.snapshot(model, version)

    def new_sizes(self, sizes: list[int], rates: Sequence[float]) -> list[int]:
        """Return shard sizes proportional to `rates`, or the current sizes if the gain is at most 10%."""
        min_rate = MIN_RATE_FRACTION * sum(rates)
        balanced = apportion([max(rate, min_rate) for rate in rates], sum(sizes))
        new, old = (max(size / rate for size, rate in zip(split, rates, strict=True)) for split in (balanced, sizes))
        return balanced if new < 0.9 * old else sizes

    def get_traits(self) -> Traits:
        return replace(PLAIN_SGD, needs_lr_agreement=False)
