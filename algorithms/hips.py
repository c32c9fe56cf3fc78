"""HiPS: a parameter server in every data centre, and one above them.

Li, Yu, Wang: "Geo-Distributed Machine Learning: Framework and Technology Exceeding LAN Speed", ZTE Technology Journal
26(5), 2020, and the public code of GeoMX.

    worker:           w = x after K1 local steps;  send w to the server of its data centre
    a centre's:       x = the mean of its workers' w;  after every K2-th time  send x - y to the global server,
                      with y = the global model that it had last;  x = y = the answer;  send x to its workers
    global server:    z = z + sum over all centres of n / N (x - y),  where n of all N workers are there

So a centre's traffic over the WAN does not depend on how many workers it has. With K1 = K2 = 1 the result is that of
SSGD, but for adaptive optimisers, as workers take the steps here and the global server does there. More steps make it
HFA, for which the authors take K1 = 20 and K2 = 10. With `asynchronous: true`, as in their MixedSync, the global server
answers each centre at once. A data centre is a site.

Clipping needs the mean gradient. So if the workload clips and every step is synchronous, workers and centres send
gradients instead, and the global server takes the step: that is SSGD with any optimiser.
"""

from collections import Counter
from dataclasses import dataclass
from itertools import count
from typing import Annotated

import numpy as np
from annotated_types import Ge, Le

from testbed.api import Algorithm, Node, weighted_mean


@dataclass(frozen=True)
class Hyper:
    """Hyper-parameters of HiPS."""

    local_steps: Annotated[int, Ge(1), Le(1_000_000)] = 1
    """K1: a worker's steps between two averages within its data centre."""
    local_rounds: Annotated[int, Ge(1), Le(1_000_000)] = 1
    """K2: such averages between two messages to the global server."""
    asynchronous: bool = False
    """Whether data centres do not wait for each other."""


class HiPS(Algorithm[Hyper]):
    """Averages within data centres, and less often between them."""

    Hyper = Hyper
    roles = ("server", "region")
    site_roles = ("region",)
    reference = "Li et al., Geo-Distributed Machine Learning, ZTE Technology Journal, 2020"
    family = "synchronous"
    status = "faithful"

    def sends_gradients(self, node: Node) -> bool:
        """Return whether the global server has to clip the mean gradient."""
        synchronous = self.hyper.local_steps == self.hyper.local_rounds == 1 and not self.hyper.asynchronous
        return synchronous and node.optimiser().max_norm is not None

    async def server(self, node: Node) -> None:
        model, optimiser = node.initial_model(), node.optimiser()
        members = Counter(message.meta["region"] for message in await node.gather("join", node.workers))
        for region, number in members.items():
            await node.send(region, "members", meta={"number": number})
        for version in count(1):
            if self.hyper.asynchronous:
                pushed = [await node.recv("change")]
            else:
                pushed = await node.gather("change", list(members))
            if self.sends_gradients(node):
                gradient = weighted_mean([message.vector for message in pushed], list(members.values()))
                optimiser.step(model, gradient, node.lr, raw=True)
            else:
                for message in pushed:
                    model += np.float32(members[message.sender] / len(node.workers)) * message.vector  # n / N (x - y)
            node.snapshot(model, version)
            node.spawn(node.broadcast([message.sender for message in pushed], "model", model, version=version))

    async def region(self, node: Node) -> None:
        model = last = node.initial_model()
        number = (await node.recv("members", node.server)).meta["number"]
        workers = sorted([(await node.recv("join")).sender for _ in range(number)])
        for version in count(1):
            trained = await node.gather("trained", workers, version=version)
            model = weighted_mean([message.vector for message in trained])
            if version % self.hyper.local_rounds == 0:
                update = model if self.sends_gradients(node) else model - last
                await node.send(node.server, "change", update, version=version)
                model = last = (await node.recv("model", node.server)).vector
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
