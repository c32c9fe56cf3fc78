"""HiPS: hierarchical parameter servers, with a regional server per data centre and a global server.

Li, Yu, Wang: "Geo-Distributed Machine Learning: Framework and Technology Exceeding LAN Speed", ZTE Technology Journal
26(5), 2020, and the reference code of GeoMX.

    worker:           w = x after K1 local steps;  send w to the regional server
    regional server:  x = mean of its workers' w
                      every K2 rounds:  send x - y, where y is the last global model;  receive x = y = z
                      send x to its workers
    global server:    z = z + sum over regions of n / N (x - y),  for a region with n of the N workers

Each site is a data centre, and its WAN traffic is independent of its number of workers. K1 = K2 = 1 is equivalent to
SSGD except under adaptive optimisers, because the optimiser runs on the workers. Larger values give HFA, for which the
authors use K1 = 20 and K2 = 10. With `asynchronous: true` (MixedSync), the global server replies to each region
immediately.

Clipping requires the mean gradient. If it is enabled and every step is synchronous, gradients are sent instead of
models and the global server runs the optimiser, which is equivalent to SSGD under any optimiser.
"""

from collections import Counter
from dataclasses import dataclass, replace
from itertools import count
from typing import Annotated

import numpy as np
from annotated_types import Ge, Le

from testbed.api import PLAIN_SGD, Algorithm, EpochOptions, Node, Range, Traits, get_count, weighted_mean


@dataclass(frozen=True)
class Hyper(EpochOptions):
    """Hyperparameters of HiPS."""

    local_steps: Annotated[int, Ge(1), Le(1_000_000)] = 1
    """K1: local steps per aggregation within a data centre."""
    local_rounds: Annotated[int, Ge(1), Le(1_000_000)] = 1
    """K2: local aggregations per global aggregation."""
    asynchronous: bool = False
    """Whether global aggregation is asynchronous (MixedSync)."""


class HiPS(Algorithm[Hyper]):
    """Hierarchical parameter servers that aggregate within and across data centres."""

    Hyper = Hyper
    roles = ("server", "region")
    site_roles = ("region",)
    reference = "Li et al., Geo-Distributed Machine Learning, ZTE Technology Journal, 2020"
    family = "synchronous"
    status = "faithful"
    published = ("local_steps", "local_rounds", "asynchronous")
    search_space = {"local_steps": Range(2, 200), "local_rounds": Range(1, 10)}

    def sends_gradients(self, node: Node) -> bool:
        """Return whether the global server has to clip the mean gradient."""
        synchronous = self.hyper.local_steps == self.hyper.local_rounds == 1 and not self.hyper.asynchronous
        return synchronous and not self.hyper.local_epochs and node.optimiser().max_norm is not None

    async def server(self, node: Node) -> None:
        model, optimiser = node.initial_model(), node.optimiser()
        members = Counter(message.meta["region"] for message in await node.gather("join", node.workers))
        for region, num_workers in members.items():
            await node.send(region, "members", meta={"number": num_workers})
        sent = dict.fromkeys(members, model.copy())  # y of each region
        for version in count(1):
            if self.hyper.asynchronous:
                updates = [await node.recv("change")]
            else:
                updates = await node.gather("change", list(members))
            if self.sends_gradients(node):
                gradient = weighted_mean([message.vector for message in updates], list(members.values()))
                optimiser.step(model, gradient, node.lr, raw=True)
            else:
                for message in updates:
                    model += np.float32(members[message.sender] / len(node.workers)) * message.vector  # n / N (x - y)
            if self.hyper.asynchronous:
                region = updates[0].sender
                node.snapshot(model, version, average={region: (sent[region] + updates[0].vector, members[region])})
                sent[region] = model.copy()
            else:
                node.snapshot(model, version)
            node.spawn(node.broadcast([message.sender for message in updates], "model", model, version=version))

    async def region(self, node: Node) -> None:
        model = global_model = node.initial_model()
        num_workers = (await node.recv("members", node.server)).meta["number"]
        joined = {(await node.recv("join")).sender for _ in range(num_workers)}
        workers = [worker for worker in node.workers if worker in joined]
        for version in count(1):
            messages = await node.gather("trained", workers, version=version)
            model = weighted_mean([message.vector for message in messages])
            if version % self.hyper.local_rounds == 0:
                update = model if self.sends_gradients(node) else model - global_model
                await node.send(node.server, "change", update, version=version)
                model = global_model = (await node.recv("model", node.server)).vector
            await node.broadcast(workers, "model", model, version=version)

    async def worker(self, node: Node) -> None:
        model, region = node.initial_model(), node.nearest("region")
        await node.broadcast([node.server, region], "join", meta={"region": region})
        for version in count(1):
            if self.sends_gradients(node):
                update = (await node.gradient(model, raw=True)).vector
            else:
                update = await node.train(model, self.hyper.local_steps, reset=False)
            await node.send(region, "trained", update, version=version)
            model = (await node.recv("model", region)).vector

    def get_traits(self) -> Traits:
        return replace(
            PLAIN_SGD,
            has_stale_updates=self.hyper.asynchronous,
            supplies_average=self.hyper.asynchronous,
            groups_by_site=True,
            has_common_rounds=not self.hyper.asynchronous,
            needs_lr_agreement=False,
            updates_per_worker=get_count(self.hyper, "local_rounds"),
        )
