"""Synchronous SGD through several servers, each with a share of the model that its bandwidth allows.

After Cai, Yang, Sun, Zhang, Yu: "Adaptive Load Balancing for Parameter Servers in Distributed Machine Learning over
Heterogeneous Networks", ZTE Communications 21(1), 2023 (10.12142/ZTECOM.202301009). Only the abstract is known here, so
the rule is this project's own:

    worker i:        g_i;  push its part s to each server s;  pull the parts of the mean;  take the step
    server s:        r_s = bytes per second from the worker for which that is least
    every q rounds:  part s = r_s / sum r  of the model, if the slowest part then arrives 10 % sooner

The model is that of SSGD whatever the parts are, and as workers take the steps, no state moves when they change. The
network says where the servers are: `roles: {server: [s1, s2]}`.
"""

from collections.abc import Sequence
from dataclasses import dataclass
from itertools import count
from typing import Annotated

import numpy as np
from annotated_types import Ge, Le

from testbed.api import Algorithm, Message, Node, shares, weighted_mean

LEAST = 0.02
"""of all bandwidth that a server is taken to have, so that it keeps a part and goes on being measured."""


@dataclass(frozen=True)
class Hyper:
    """Hyper-parameters of SSGD through several servers."""

    every: Annotated[int, Ge(0), Le(1_000_000)] = 20
    """q: rounds after which parts may change; with 0 they stay equal."""


class ShardedSSGD(Algorithm[Hyper]):
    """One global step per round, through servers whose shares follow bandwidth."""

    Hyper = Hyper
    roles = ("server",)
    reference = "after Cai et al., Adaptive Load Balancing for Parameter Servers, 2023, 10.12142/ZTECOM.202301009"
    family = "synchronous"
    status = "reconstructed"

    async def server(self, node: Node) -> None:
        delays = [seconds for _, seconds in await self.timed(node, "hello", 0)]
        rates = np.zeros(len(delays))
        for version in count(1):
            came = await self.timed(node, "part", version)
            times = np.maximum([seconds - delay for (_, seconds), delay in zip(came, delays, strict=True)], 1e-6)
            seen = came[0][0].vector.nbytes / times
            rates = (rates + seen) / 2 if version > 1 else seen
            mean = weighted_mean([part.vector for part, _ in came])
            await node.broadcast(node.workers, "mean", mean, version=version, meta={"rate": float(rates.min())})

    async def timed(self, node: Node, tag: str, version: int) -> list[tuple[Message, float]]:
        """Return a message of each worker, and the seconds that it was under way."""

        async def one(worker: str) -> tuple[Message, float]:
            message = await node.recv(tag, worker, version=version)
            return message, node.now() - message.meta["sent"]

        coming = [node.spawn(one(worker)) for worker in node.workers]
        return [await message for message in coming]

    async def worker(self, node: Node) -> None:
        model, optimiser, servers = node.initial_model(), node.optimiser(), node.members("server")
        await node.broadcast(servers, "hello", meta={"sent": node.now()})
        sizes = shares([1.0] * len(servers), len(model))
        for version in count(1):
            gradient = await node.gradient(model, raw=True)
            for server, part in zip(servers, np.split(gradient.vector, np.cumsum(sizes)[:-1]), strict=True):
                node.spawn(node.send(server, "part", part, version=version, meta={"sent": node.now()}))
            means = await node.gather("mean", servers, version=version)
            optimiser.step(model, np.concatenate([message.vector for message in means]), node.lr, raw=True)
            if self.hyper.every and version % self.hyper.every == 0:
                sizes = self.new_sizes(sizes, [message.meta["rate"] for message in means])  # the same on all workers
            if node.rank == 0:
                node.snapshot(model, version)

    def new_sizes(self, sizes: list[int], rates: Sequence[float]) -> list[int]:
        """Return the sizes of all parts that suit these rates, or the old ones if they are nearly as good."""
        least = LEAST * sum(rates)
        found = shares([max(rate, least) for rate in rates], sum(sizes))
        new, old = (max(size / rate for size, rate in zip(each, rates, strict=True)) for each in (found, sizes))
        return found if new < 0.9 * old else sizes
