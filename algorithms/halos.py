"""HALoS: asynchronous DiLoCo within each region, and once more between the regions.

Kim et al.: "HALoS: Hierarchical Asynchronous Local SGD over Slow Networks for Geo-Distributed Large Language
Model Training", ICML 2025 (arXiv:2506.04531).

    worker:          w = x after H_i local steps;  send x - w to the region's server;  go on with its x
    region's server: on a change:  step along it with delayed Nesterov;  send x to that worker
                     after K changes since the last merge:  send U = x at the last merge - x
                     on the global model g:  x = (1 - a) x + a g
    global server:   on U:  step along it with delayed Nesterov;  send the model to that region

So only one change in K crosses the slow links, and nobody waits for it. A region is a site. The settings are those
of the public code. `async_diloco` explains delayed Nesterov and H_i; speeds are compared within a region, which is
reconstructed.
"""

from dataclasses import dataclass
from typing import Annotated

import numpy as np
from annotated_types import Ge, Gt, Le, Lt

from testbed.api import Algorithm, DelayedNesterov, Node


@dataclass(frozen=True)
class Hyper:
    """Hyper-parameters of HALoS."""

    local_steps: Annotated[int, Ge(1), Le(1_000_000)] = 8
    """H: local steps of a region's fastest worker."""
    merge_after: Annotated[int, Ge(1), Le(1_000_000)] = 32
    """K: changes that a region takes in before it sends their sum on."""
    mixing: Annotated[float, Gt(0), Le(1)] = 0.25
    """a: the global model's share in a merge."""
    region_lr: Annotated[float, Gt(0)] = 0.2
    """How far a worker's change moves its region's model."""
    region_momentum: Annotated[float, Ge(0), Lt(1)] = 0.9
    """Momentum of a region's model."""
    region_every: Annotated[int, Ge(1), Le(1_000_000)] = 16
    """Changes after which a region's momentum is renewed."""
    global_lr: Annotated[float, Gt(0)] = 0.15
    """How far a region's change moves the global model."""
    global_momentum: Annotated[float, Ge(0), Lt(1)] = 0.5
    """Momentum of the global model."""
    global_every: Annotated[int, Ge(1), Le(1_000_000)] = 2
    """Changes after which the global momentum is renewed."""


class HALoS(Algorithm[Hyper]):
    """Asynchronous local steps within regions, whose models are merged asynchronously."""

    Hyper = Hyper
    roles = ("server", "region")
    site_roles = ("region",)
    reference = "Kim et al., HALoS: Hierarchical Asynchronous Local SGD over Slow Networks, 2025, arXiv:2506.04531"
    family = "local steps"
    status = "reconstructed"

    async def server(self, node: Node) -> None:
        hyper, model, version = self.hyper, node.initial_model(), 0
        outer = DelayedNesterov(hyper.global_lr * hyper.global_every, hyper.global_momentum, hyper.global_every)
        while True:
            region = await node.recv("progress")
            outer.step(model, region.vector)
            node.note("staleness", version - region.version, region.sender)
            version += 1
            node.snapshot(model, version)
            node.spawn(node.send(region.sender, "global", model, version=version))

    async def region(self, node: Node) -> None:
        hyper, speeds = self.hyper, dict[str, float]()
        self.model, self.merged, self.version, self.changes = node.initial_model(), node.initial_model(), 0, 0
        outer = DelayedNesterov(hyper.region_lr * hyper.region_every, hyper.region_momentum, hyper.region_every)
        while True:
            trained = await node.recv("change")
            outer.step(self.model, trained.vector)
            self.changes += 1
            if self.changes == hyper.merge_after:
                node.spawn(self.merge(node))
            speeds[trained.sender] = trained.meta["speed"]
            steps = max(1, round(hyper.local_steps * speeds[trained.sender] / max(speeds.values())))
            node.spawn(node.send(trained.sender, "model", self.model, meta={"steps": steps}))

    async def merge(self, node: Node) -> None:
        """Swap this region's progress for the global model, while changes go on coming in."""
        await node.send(node.server, "progress", self.merged - self.model, version=self.version)
        answer = await node.recv("global", node.server)
        self.model += np.float32(self.hyper.mixing) * (answer.vector - self.model)  # x = (1 - a) x + a g
        self.merged, self.version, self.changes = self.model.copy(), answer.version, 0

    async def worker(self, node: Node) -> None:
        model, steps, region = node.initial_model(), self.hyper.local_steps, node.nearest("region")
        while True:
            began = node.now()
            change = model - await node.train(model, steps, reset=False)
            await node.send(region, "change", change, meta={"speed": steps / (node.now() - began)})
            answer = await node.recv("model", region)
            model, steps = answer.vector, answer.meta["steps"]
