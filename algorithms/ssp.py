"""Stale synchronous parallel SGD: asynchronous updates with bounded staleness.

Ho, Cipar, Cui, Lee, Kim, Gibbons, Gibson, Ganger, Xing: "More Effective Distributed ML via a Stale Synchronous
Parallel Parameter Server", NIPS 2013.

    worker i at clock c:  read W from its cache;  u = -lr * g(W);  push u;  c <- c + 1
    server:               W <- W + u;  reply with W as soon as  clock_i - min_j clock_j <= s

A read at clock c includes all updates from before clock c - s, all of the reader's updates (read-my-writes), and any
newer ones that have arrived. The cache holds the server's last reply plus subsequent local updates, so a worker blocks
only when the cache is too stale. `cache: false` reads from the server at every clock.

`extra: r` makes the bound dynamic: a worker that would block takes up to r extra steps, chosen to minimise its wait for
the slowest worker. This is a reconstruction of DSSP (Zhao et al. 2019, arXiv:1908.11848).

s = 0 is a barrier and, without momentum, equals SSGD. With no bound and no cache, this is ASGD. Gradients are scaled by
lr / N as in SSGD, and the server applies the workload's momentum at every update. The cache assumes plain SGD, so it is
approximate with momentum or other optimisers.
"""

from collections.abc import Mapping
from dataclasses import dataclass, replace
from itertools import count
from typing import Annotated, Any

import numpy as np
from annotated_types import Ge, Le

from testbed.api import PLAIN_SGD, Algorithm, Clocks, Node, Range, Traits, Vector, send_model


@dataclass(frozen=True)
class Hyper:
    """Hyperparameters of SSP."""

    bound: Annotated[int, Ge(0), Le(1_000_000)] = 3
    """s: staleness bound in clocks."""
    extra: Annotated[int, Ge(0), Le(1000)] = 0
    """r: maximum number of extra clocks allowed to reduce waiting (DSSP)."""
    cache: bool = True
    """Whether workers read from a local cache while it is within the staleness bound."""


class SSP(Algorithm[Hyper]):
    """Stale synchronous parallel SGD: asynchronous with bounded staleness."""

    Hyper = Hyper
    roles = ("server",)
    reference = "Ho et al., More Effective Distributed ML via a Stale Synchronous Parallel Parameter Server, 2013"
    family = "asynchronous"
    status = "faithful"
    published = ("bound", "cache")
    search_space = {"bound": Range(1, 30)}

    async def server(self, node: Node) -> None:
        model, optimiser, version = node.initial_model(), node.optimiser(), 0
        clocks = Clocks(node.workers, self.hyper.bound)
        timings = dict.fromkeys(node.workers, (0.0, 0.0))
        while True:
            for worker in clocks.ready():
                meta = {"clock": clocks.steps[worker], "until": clocks.last(worker)}
                node.spawn(send_model(node, [worker], "model", model, version=version, meta=meta))
            update = await node.recv("gradient")
            node.log("staleness", version - update.version, update.sender)
            optimiser.step(model, update.vector, node.lr / len(node.workers))  # W <- W + u, u = -lr * g
            version += 1
            clocks.tick(update.sender)
            if self.hyper.extra:
                timings[update.sender] = node.now(), node.now() - timings[update.sender][0]
                clocks.allow(update.sender, self.more_steps(clocks, timings, update.sender))
            node.log("gap", clocks.gap)
            node.snapshot(model, version, average={update.sender: model})  # the first to contain its update

    def more_steps(self, clocks: Clocks, timings: Mapping[str, tuple[float, float]], worker: str) -> int:
        """Return the number of extra steps that minimises a worker's wait for the slowest worker.

        `timings` maps each worker to the end time and duration of its last step.
        """
        ahead = clocks.steps[worker] - clocks.slowest - self.hyper.bound
        (end, step), (slow_end, slow_step) = timings[worker], timings[min(clocks.steps, key=clocks.steps.__getitem__)]
        if ahead <= 0 or not slow_step:
            return 0
        waits = [(slow_end - end - extra * step) % slow_step for extra in range(self.hyper.extra + 2 - ahead)]
        return waits.index(min(waits)) if waits else 0

    async def worker(self, node: Node) -> None:
        cached = await node.recv("model", node.server)
        pending: dict[int, Vector] = {}  # local updates missing from the cached model, by clock
        for clock in count():
            while not self.new_enough(cached.meta, clock):
                cached = await node.recv("model", node.server)
            while (newer := node.poll("model", node.server)) is not None:
                cached = newer
            pending = {c: update for c, update in pending.items() if c >= cached.meta["clock"]}
            gradient = await node.gradient(sum(pending.values(), start=cached.vector))
            pending[clock] = np.float32(-node.lr / len(node.workers)) * gradient.vector
            node.spawn(node.send(node.server, "gradient", gradient.vector, version=cached.version))

    def new_enough(self, cached: Mapping[str, Any], clock: int) -> bool:
        """Return whether the cached model is within the bound or, with caching off, includes all local updates."""
        return bool(clock <= cached["until"] if self.hyper.cache else clock == cached["clock"])

    def get_traits(self) -> Traits:
        return replace(PLAIN_SGD, has_stale_updates=True, supplies_average=True, needs_lr_agreement=False)
