"""Groups in turn: only a few workers push at a time, while the others compute.

After an idea known from an abstract alone, "Group Stale Synchronous Parallel" against contention at a server; all else
is this project's own.

    server:    for each group in turn:  tell the next one to push;  wait for this one's gradients
               x = x - lr * n / N * their mean, of n of all N workers;  send x to the group
    worker:    take x;  compute a gradient;  wait for the word;  push

The word goes out one group ahead, so that the link never rests. With m groups every gradient is m - 1 steps old. One
group is SSGD, and groups of one worker are ASGD in a fixed order.
"""

from dataclasses import dataclass
from itertools import count
from typing import Annotated

from annotated_types import Ge, Le

from testbed.api import Algorithm, Node, parts, weighted_mean


@dataclass(frozen=True)
class Hyper:
    """Hyper-parameters of groups in turn."""

    groups: Annotated[int, Ge(1), Le(10_000)] | None = None
    """m: how many groups of about equal size to form; by default each site is one."""


class GroupsInTurn(Algorithm[Hyper]):
    """A common step for each group of workers, one after the other."""

    Hyper = Hyper
    roles = ("server",)
    reference = "this project's own, after an abstract on groups that synchronise in circular order"
    family = "asynchronous"
    status = "reconstructed"

    async def server(self, node: Node) -> None:
        workers, groups = node.workers, node.sites
        if self.hyper.groups:
            groups = [workers[cut] for cut in parts(len(workers), min(self.hyper.groups, len(workers)))]
        model, optimiser = node.initial_model(), node.optimiser()
        await node.broadcast(workers, "model", model)
        await node.broadcast(groups[0], "turn")
        for version in count():
            group, following = groups[version % len(groups)], groups[(version + 1) % len(groups)]
            node.spawn(node.broadcast(following, "turn"))
            pushed = await node.gather("gradient", group)
            mean = weighted_mean([message.vector for message in pushed])
            optimiser.step(model, mean, node.lr * len(group) / len(workers))
            for message in pushed:
                node.note("staleness", version - message.version, message.sender)
            node.snapshot(model, version + 1)
            node.spawn(node.broadcast(group, "model", model, version=version + 1))

    async def worker(self, node: Node) -> None:
        while True:
            pulled = await node.recv("model", node.server)
            gradient = await node.gradient(pulled.vector)
            await node.recv("turn", node.server)
            await node.send(node.server, "gradient", gradient.vector, version=pulled.version)
