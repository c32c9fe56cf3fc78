"""Round-robin group synchronisation, which reduces contention at the parameter server.

Inspired by an abstract on "Group Stale Synchronous Parallel". The full text was not available, so the update rule is
original.

    server:    for each group of n out of N workers:  send a token to the next group;  gather this group's gradients
               x = x - lr * n / N * mean gradient;  send x to the group
    worker:    receive x;  compute a gradient;  wait for the token;  push

The token is sent one group ahead to keep the link busy. With m groups, every gradient has staleness m - 1. A single
group gives SSGD, and groups of one worker give round-robin ASGD.
"""

from dataclasses import dataclass, replace
from itertools import count
from typing import Annotated

from annotated_types import Ge, Le

from testbed.api import PLAIN_SGD, Algorithm, Node, Traits, get_count, send_model, split_evenly, weighted_mean


@dataclass(frozen=True)
class Hyper:
    """Hyperparameters of round-robin group synchronisation."""

    groups: Annotated[int, Ge(1), Le(10_000)] | None = None
    """m: number of groups of near-equal size; defaults to one group per site."""


class GroupsInTurn(Algorithm[Hyper]):
    """Parameter server SGD with round-robin synchronisation of worker groups."""

    Hyper = Hyper
    roles = ("server",)
    reference = "original, based on an abstract on Group Stale Synchronous Parallel"
    family = "asynchronous"
    status = "reconstructed"
    published = ("groups",)

    async def server(self, node: Node) -> None:
        workers, groups = node.workers, node.sites
        if self.hyper.groups:
            groups = [workers[part] for part in split_evenly(len(workers), min(self.hyper.groups, len(workers)))]
        model, optimiser = node.initial_model(), node.optimiser()
        await send_model(node, workers, "model", model)
        await node.broadcast(groups[0], "turn")
        for version in count():
            group, next_group = groups[version % len(groups)], groups[(version + 1) % len(groups)]
            node.spawn(node.broadcast(next_group, "turn"))
            messages = await node.gather("gradient", group)
            mean = weighted_mean([message.vector for message in messages])
            optimiser.step(model, mean, node.lr * len(group) / len(workers))
            for message in messages:
                node.log("staleness", version - message.version, message.sender)
            node.snapshot(model, version + 1, average=dict.fromkeys(group, model))  # the reply is their model
            node.spawn(node.broadcast(group, "model", model, version=version + 1))

    async def worker(self, node: Node) -> None:
        while True:
            message = await node.recv("model", node.server)
            gradient = await node.gradient(message.vector)
            await node.recv("turn", node.server)
            await node.send(node.server, "gradient", gradient.vector, version=message.version)

    def get_traits(self) -> Traits:
        return replace(
            PLAIN_SGD,
            has_stale_updates=True,
            supplies_average=True,
            groups_by_site=self.hyper.groups is None,
            ordered_structure="turns",
            needs_lr_agreement=False,
            updates_per_worker=1 / get_count(self.hyper, "groups") if self.hyper.groups else 0,
        )
