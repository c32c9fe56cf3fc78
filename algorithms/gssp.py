"""GSSP: workers wait for slow ones of their own group only, and the groups' servers tell each other what they did.

Sun, Gui, Guo, Qi, Wang, Liao: "GSSP: Eliminating Stragglers Through Grouping Synchronous for Distributed Deep Learning
in Heterogeneous Cluster", IEEE Transactions on Cloud Computing, 2021 (10.1109/TCC.2021.3062398).

    worker:          pull x from its group's server;  push g
    group's server:  x = x - e g / N;  S = S + g;  answer as in `ssp`, with the slowest worker of the group
                     after as many pushes as it has workers:  send S to all other groups' servers;  S = 0
                     on S of another group:  x = x - e S / N

So every gradient moves every server's model once, and only sums cross the WAN. Each site has a server. By default its
workers are a group; with `groups: 4` there are so many, of workers that are about equally fast.

How to group by speed is reconstructed: by one step at the start. In the public code, groups are fixed and their servers
never talk to each other, though they should. Its compression (GDTopK) is left out.
"""

from dataclasses import dataclass
from typing import Annotated

import numpy as np
from annotated_types import Ge, Le

from testbed.api import Algorithm, Clocks, Node, parts


@dataclass(frozen=True)
class Hyper:
    """Hyper-parameters of GSSP."""

    bound: Annotated[int, Ge(0), Le(1_000_000)] = 3
    """Steps that a worker may be ahead of the slowest of its group when it pulls."""
    groups: Annotated[int, Ge(1), Le(10_000)] | None = None
    """How many groups to form by speed, at most one a site; by default each site is one."""


class GSSP(Algorithm[Hyper]):
    """A bound on how far workers of a group drift apart, and none between groups."""

    Hyper = Hyper
    roles = ("group",)
    site_roles = ("group",)
    reference = "Sun et al., GSSP, IEEE TCC, 2021, 10.1109/TCC.2021.3062398"
    family = "asynchronous"
    status = "reconstructed"

    async def group(self, node: Node) -> None:
        joined = {message.sender: message.meta["group"] for message in await node.gather("join", node.workers)}
        groups = [group for group in node.members("group") if group in joined.values()]
        clocks = Clocks([worker for worker, group in joined.items() if group == node.name], self.hyper.bound)
        model, optimiser, version = node.initial_model(), node.optimiser(), 0
        total, pushes = np.zeros_like(model), 0
        while clocks.steps:  # a server without a group has nothing to do
            for worker in clocks.ready():
                node.spawn(node.send(worker, "model", model, version=version))
            came = await node.recv("gradient")
            optimiser.step(model, came.vector, node.lr / len(node.workers))
            version += 1
            if node.name == groups[0]:
                node.snapshot(model, version)
            if came.sender not in clocks.steps:
                continue
            clocks.tick(came.sender)
            total, pushes = total + came.vector, pushes + 1
            if pushes == len(clocks.steps):
                node.spawn(node.broadcast([group for group in groups if group != node.name], "gradient", total))
                total, pushes = np.zeros_like(model), 0

    async def worker(self, node: Node) -> None:
        group = await self.chosen_group(node)
        await node.broadcast(node.members("group"), "join", meta={"group": group})
        while True:
            pulled = await node.recv("model", group)
            gradient = await node.gradient(pulled.vector)
            await node.send(group, "gradient", gradient.vector, version=pulled.version)

    async def chosen_group(self, node: Node) -> str:
        """Return the server of this worker's group."""
        if self.hyper.groups is None:
            return node.nearest("group")
        began, servers = node.now(), node.members("group")
        await node.gradient(node.initial_model())
        seconds = await node.all_gather(node.workers, "seconds", np.array([node.now() - began], np.float32))
        place = np.argsort(seconds, kind="stable").tolist().index(node.rank)
        cuts = parts(len(node.workers), min(self.hyper.groups, len(servers)))
        return next(server for server, cut in zip(servers, cuts, strict=False) if place < cut.stop)
