"""GSSP: bounded staleness within groups and asynchronous updates between groups.

Sun, Gui, Guo, Qi, Wang, Liao: "GSSP: Eliminating Stragglers Through Grouping Synchronous for Distributed Deep Learning
in Heterogeneous Cluster", IEEE Transactions on Cloud Computing, 2021 (10.1109/TCC.2021.3062398).

    worker:        pull x from the group server;  push g
    group server:  x = x - eta g / N;  S = S + g;  reply as in `ssp`, with the bound applied within the group
                   every n pushes, for n group members:  send S to the other group servers;  S = 0
                   on S from another group:  x = x - eta S / N

Every server applies every gradient once, and only aggregated gradients cross the WAN. Each site has a server, and by
default its workers form a group. `groups: 4` instead forms four groups of workers with similar speed.

The grouping rule, which times one step at startup, is reconstructed. The public code uses fixed groups and omits the
communication between servers. GDTopK compression is not implemented.
"""

from dataclasses import dataclass, replace
from typing import Annotated

import numpy as np
from annotated_types import Ge, Le

from testbed.api import PLAIN_SGD, Algorithm, Clocks, Node, Range, Traits, send_model, split_evenly


@dataclass(frozen=True)
class Hyper:
    """Hyperparameters of GSSP."""

    bound: Annotated[int, Ge(0), Le(1_000_000)] = 3
    """Staleness bound within a group, in steps."""
    groups: Annotated[int, Ge(1), Le(10_000)] | None = None
    """Number of groups formed by speed, capped at the number of sites; defaults to grouping by site."""


class GSSP(Algorithm[Hyper]):
    """SSP within worker groups, with asynchronous updates between groups."""

    Hyper = Hyper
    roles = ("group",)
    site_roles = ("group",)
    reference = "Sun et al., GSSP, IEEE TCC, 2021, 10.1109/TCC.2021.3062398"
    family = "asynchronous"
    status = "reconstructed"
    published = ("bound", "groups")
    search_space = {"bound": Range(1, 30)}

    async def group(self, node: Node) -> None:
        membership = {message.sender: message.meta["group"] for message in await node.gather("join", node.workers)}
        groups = [group for group in node.members("group") if group in membership.values()]
        clocks = Clocks([worker for worker, group in membership.items() if group == node.name], self.hyper.bound)
        model, optimiser, version = node.initial_model(), node.optimiser(), 0
        total, num_pushes = np.zeros_like(model), 0
        while clocks.steps:  # a server with no workers exits
            for worker in clocks.ready():
                node.spawn(send_model(node, [worker], "model", model, version=version))
            message = await node.recv("gradient")
            optimiser.step(model, message.vector, node.lr / len(node.workers))
            version += 1
            if node.name == groups[0]:
                node.snapshot(model, version, average={message.sender: model} if message.sender in clocks.steps else {})
            if message.sender not in clocks.steps:
                continue
            clocks.tick(message.sender)
            total, num_pushes = total + message.vector, num_pushes + 1
            if num_pushes == len(clocks.steps):
                node.spawn(node.broadcast([group for group in groups if group != node.name], "gradient", total))
                total, num_pushes = np.zeros_like(model), 0

    async def worker(self, node: Node) -> None:
        group = await self.chosen_group(node)
        await node.broadcast(node.members("group"), "join", meta={"group": group})
        while True:
            message = await node.recv("model", group)
            gradient = await node.gradient(message.vector)
            await node.send(group, "gradient", gradient.vector, version=message.version)

    async def chosen_group(self, node: Node) -> str:
        """Return the server of this worker's group."""
        if self.hyper.groups is None:
            return node.nearest("group")
        start, servers = node.now(), node.members("group")
        await node.gradient(node.initial_model())
        step_times = await node.all_gather(node.workers, "seconds", np.array([node.now() - start], np.float32))
        speed_rank = np.argsort(step_times, kind="stable").tolist().index(node.rank)
        parts = split_evenly(len(node.workers), min(self.hyper.groups, len(servers)))
        return next(server for server, part in zip(servers, parts, strict=False) if speed_rank < part.stop)

    def get_traits(self) -> Traits:
        return replace(
            PLAIN_SGD,
            has_stale_updates=True,
            supplies_average=True,
            uses_rings=self.hyper.groups is not None,
            groups_by_site=self.hyper.groups is None,
            ordered_structure="groups",
            needs_lr_agreement=False,
        )
