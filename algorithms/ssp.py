"""Stale synchronous parallel SGD: workers ahead by more than a bound wait for the slowest.

Ho, Cipar, Cui, Lee, Kim, Gibbons, Gibson, Ganger, Xing: "More Effective Distributed ML via a Stale Synchronous
Parallel Parameter Server", NIPS 2013.

    worker i at clock c:  read W from its cache;  u = -lr * g(W);  push u;  c <- c + 1
    server:               W <- W + u at once;  answers with W as soon as  clock_i - min_j clock_j <= s

A read at clock c sees every update of a clock before c - s, all of the worker's own, and whatever newer ones
have arrived. The cache holds the last answer and the worker's own updates since, so a worker computes while its updates
travel, and waits only when the cache is too old for its clock. `cache: false` reads from the server at every clock.

`extra: r` lets the bound follow speeds. Who would have to wait takes up to r more steps: as many as let it end just
before the slowest does. That is the idea of DSSP (Zhao et al. 2019, arXiv:1908.11848); its rule is reconstructed.

s = 0 is a barrier, and without momentum it is SSGD. Without bound and cache it is ASGD. As in SSGD a gradient
counts lr / N; the workload's momentum is kept on the server, where it applies to every single update.
The cache predicts steps of plain SGD; with another optimiser, or with momentum, it is only an approximation.
"""

from collections.abc import Mapping
from dataclasses import dataclass
from itertools import count
from typing import Annotated, Any

import numpy as np
from annotated_types import Ge, Le

from testbed.api import Algorithm, Clocks, Node, Vector


@dataclass(frozen=True)
class Hyper:
    """Hyper-parameters of SSP."""

    bound: Annotated[int, Ge(0), Le(1_000_000)] = 3
    """s: by how many clocks a worker may be ahead of the slowest when it reads."""
    extra: Annotated[int, Ge(0), Le(1000)] = 0
    """r: how many clocks more it may be ahead if it then waits less."""
    cache: bool = True
    """Whether a worker reads its cache while that is new enough, or waits for the server each time."""


class SSP(Algorithm[Hyper]):
    """A global step for every gradient, and a bound on how far workers drift apart."""

    Hyper = Hyper
    roles = ("server",)
    reference = "Ho et al., More Effective Distributed ML via a Stale Synchronous Parallel Parameter Server, 2013"
    family = "asynchronous"
    status = "faithful"

    async def server(self, node: Node) -> None:
        model = node.initial_model()
        optimiser, version = node.optimiser(), 0
        clocks = Clocks(node.workers, self.hyper.bound)
        paces = dict.fromkeys(node.workers, (0.0, 0.0))
        while True:
            for worker in clocks.ready():
                meta = {"clock": clocks.steps[worker], "until": clocks.last(worker)}
                node.spawn(node.send(worker, "model", model, version=version, meta=meta))
            pushed = await node.recv("gradient")
            node.note("staleness", version - pushed.version, pushed.sender)
            optimiser.step(model, pushed.vector, node.lr / len(node.workers))  # W <- W + u, u = -lr * g
            version += 1
            clocks.tick(pushed.sender)
            if self.hyper.extra:
                paces[pushed.sender] = node.now(), node.now() - paces[pushed.sender][0]
                clocks.allow(pushed.sender, self.more_steps(clocks, paces, pushed.sender))
            node.note("gap", clocks.gap)
            node.snapshot(model, version)

    def more_steps(self, clocks: Clocks, paces: Mapping[str, tuple[float, float]], worker: str) -> int:
        """Return how many steps beyond the bound a worker should take to wait least for the slowest after them.

        `paces` holds the end and the length of everybody's last step.
        """
        ahead = clocks.steps[worker] - clocks.slowest - self.hyper.bound
        (end, step), (slow_end, slow_step) = paces[worker], paces[min(clocks.steps, key=clocks.steps.__getitem__)]
        if ahead <= 0 or not slow_step:
            return 0
        waits = [(slow_end - end - more * step) % slow_step for more in range(self.hyper.extra + 2 - ahead)]
        return waits.index(min(waits)) if waits else 0

    async def worker(self, node: Node) -> None:
        read = await node.recv("model", node.server)
        own: dict[int, Vector] = {}  # by clock: updates that the last answer does not include
        for clock in count():
            while not self.new_enough(read.meta, clock):
                read = await node.recv("model", node.server)
            while (newer := node.poll("model", node.server)) is not None:
                read = newer
            own = {at: update for at, update in own.items() if at >= read.meta["clock"]}
            gradient = await node.gradient(sum(own.values(), start=read.vector))
            own[clock] = np.float32(-node.lr / len(node.workers)) * gradient.vector
            node.spawn(node.send(node.server, "gradient", gradient.vector, version=read.version))

    def new_enough(self, cached: Mapping[str, Any], clock: int) -> bool:
        """Whether a cache may be read at a clock: by the bound, or only if it includes every update of the worker's
        own.
        """
        if self.hyper.cache:
            return bool(clock <= cached["until"])
        return bool(clock == cached["clock"])
