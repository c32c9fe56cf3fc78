"""HALoS: hierarchical asynchronous local SGD with regional and global parameter servers.

Kim et al.: "HALoS: Hierarchical Asynchronous Local SGD over Slow Networks for Geo-Distributed Large Language
Model Training", ICML 2025 (arXiv:2506.04531).

    worker:           w = x after H_i local steps;  send D = x - w to the regional server;  receive x
    regional server:  on D:  apply it with Delayed Nesterov;  send x to that worker
                      K updates after the last merge:  send U = (x at the last merge) - x
                      on the global model g:  x = (1 - a) x + a g
    global server:    on U:  apply it with Delayed Nesterov;  send g to that region

Only one update in K crosses the WAN, and it overlaps with training. Each site is a region. The defaults follow the
public code. See `async_diloco` for Delayed Nesterov and H_i; normalising speeds per region is reconstructed.
"""

from dataclasses import dataclass, replace
from typing import Annotated

import numpy as np
from annotated_types import Ge, Gt, Le, Lt

from testbed.api import PLAIN_SGD, Algorithm, DelayedNesterov, EpochOptions, Node, Range, Traits, get_count


@dataclass(frozen=True)
class Hyper(EpochOptions):
    """Hyperparameters of HALoS."""

    equal_steps = True  # a region scales them by each worker's speed

    local_steps: Annotated[int, Ge(1), Le(1_000_000)] = 8
    """H: local steps of a region's fastest worker."""
    merge_after: Annotated[int, Ge(1), Le(1_000_000)] = 32
    """K: number of updates that a region accumulates before sending them to the global server."""
    mixing: Annotated[float, Gt(0), Le(1)] = 0.25
    """a: weight of the global model in a merge."""
    region_lr: Annotated[float, Gt(0)] = 0.2
    """Learning rate of the regional servers."""
    region_momentum: Annotated[float, Ge(0), Lt(1)] = 0.9
    """Momentum of the regional servers."""
    region_every: Annotated[int, Ge(1), Le(1_000_000)] = 16
    """Pseudo-gradients per regional momentum update."""
    global_lr: Annotated[float, Gt(0)] = 0.15
    """Learning rate of the global server."""
    global_momentum: Annotated[float, Ge(0), Lt(1)] = 0.5
    """Momentum of the global server."""
    global_every: Annotated[int, Ge(1), Le(1_000_000)] = 2
    """Pseudo-gradients per global momentum update."""


class HALoS(Algorithm[Hyper]):
    """Hierarchical asynchronous local SGD with regional parameter servers."""

    Hyper = Hyper
    roles = ("server", "region")
    site_roles = ("region",)
    reference = "Kim et al., HALoS: Hierarchical Asynchronous Local SGD over Slow Networks, 2025, arXiv:2506.04531"
    family = "local steps"
    status = "reconstructed"
    published = (
        "local_steps",
        "merge_after",
        "mixing",
        "region_lr",
        "region_momentum",
        "region_every",
        "global_lr",
        "global_momentum",
        "global_every",
    )
    search_space = {
        "local_steps": Range(2, 200),
        "merge_after": Range(1, 64),
        "region_lr": Range(0.1, 1.0),
        "global_lr": Range(0.1, 1.0),
    }

    async def server(self, node: Node) -> None:
        hyper, model, version = self.hyper, node.initial_model(), 0
        outer = DelayedNesterov(hyper.global_lr * hyper.global_every, hyper.global_momentum, hyper.global_every)
        while True:
            update = await node.recv("progress")
            outer.step(model, update.vector)
            node.log("staleness", version - update.version, update.sender)
            version += 1
            node.snapshot(model, version)
            node.spawn(node.send(update.sender, "global", model, version=version))

    async def region(self, node: Node) -> None:
        hyper, speeds = self.hyper, dict[str, float]()
        self.model, self.merged, self.version, self.changes = node.initial_model(), node.initial_model(), 0, 0
        outer = DelayedNesterov(hyper.region_lr * hyper.region_every, hyper.region_momentum, hyper.region_every)
        while True:
            update = await node.recv("change")
            outer.step(self.model, update.vector)
            self.changes += 1
            if self.changes == hyper.merge_after:
                node.spawn(self.merge(node))
            speeds[update.sender] = update.meta["speed"]
            steps = max(1, round(hyper.local_steps * speeds[update.sender] / max(speeds.values())))
            node.spawn(node.send(update.sender, "model", self.model, meta={"steps": steps}))

    async def merge(self, node: Node) -> None:
        """Push the accumulated update and merge the global model, concurrently with worker updates."""
        await node.send(node.server, "progress", self.merged - self.model, version=self.version)
        reply = await node.recv("global", node.server)
        self.model += np.float32(self.hyper.mixing) * (reply.vector - self.model)  # x = (1 - a) x + a g
        self.merged, self.version, self.changes = self.model.copy(), reply.version, 0

    async def worker(self, node: Node) -> None:
        model, steps, region = node.initial_model(), self.hyper.local_steps, node.nearest("region")
        while True:
            start = node.now()
            pseudo_grad = model - await node.train(model, steps, reset=False)
            await node.send(region, "change", pseudo_grad, meta={"speed": steps / (node.now() - start)})
            reply = await node.recv("model", region)
            model, steps = reply.vector, reply.meta["steps"]

    def get_traits(self) -> Traits:
        return replace(
            PLAIN_SGD,
            has_stale_updates=True,
            groups_by_site=True,
            has_common_rounds=False,
            needs_lr_agreement=False,
            updates_per_round=get_count(self.hyper, "merge_after"),
        )
