"""Asynchronous DiLoCo: a parameter server applies pseudo-gradients as they arrive.

Liu et al.: "Asynchronous Local-SGD Training for Language Modeling", 2024 (arXiv:2401.09135).

    worker i:  w = x after H_i local steps;  send D = x - w;  receive x
    server:    on D:  s = s + D;  x = x - eta D / n;  after the grace period, send x to all waiting workers
               every n-th D:  v = m v + s / n;  x = x - eta m v;  s = 0     (Delayed Nesterov)
               H_i = round(H * speed_i / max_j speed_j)                   (Dynamic Local Updates, DyLU)

Applying n pseudo-gradients computed from the same x equals one DiLoCo outer step, so this reduces to DiLoCo with
homogeneous workers and a sufficient grace period. The paper does not specify the grace period; the default is 0. The
speed estimate is reconstructed: it uses each worker's previous round, and the first round has H steps.

The paper starts from a pretrained model. Stale updates can hurt training from scratch, so `synchronous_rounds` adds a
warm-up of synchronous DiLoCo rounds.
"""

from contextlib import suppress
from dataclasses import dataclass, replace
from typing import Annotated

from annotated_types import Ge, Gt, Le, Lt

from testbed.api import (
    PLAIN_SGD,
    Algorithm,
    DelayedNesterov,
    EpochOptions,
    Node,
    PeerLostError,
    Range,
    Traits,
    serve_model,
)


@dataclass(frozen=True)
class Hyper(EpochOptions):
    """Hyperparameters of asynchronous DiLoCo."""

    equal_steps = True  # the server scales them by each worker's speed

    local_steps: Annotated[int, Ge(1), Le(1_000_000)] = 50
    """H: local steps of the fastest worker."""
    outer_lr: Annotated[float, Gt(0)] = 0.7
    """eta: outer learning rate; 0.1 or 0.7 in the paper."""
    outer_momentum: Annotated[float, Ge(0), Lt(1)] = 0.9
    """m: outer momentum."""
    every: Annotated[int, Ge(1), Le(1_000_000)] | None = None
    """n: pseudo-gradients per momentum update; defaults to the number of workers."""
    dynamic: bool = True
    """Whether slow workers take fewer steps (DyLU)."""
    grace: Annotated[float, Ge(0), Le(1_000_000)] = 0.0
    """Grace period in seconds; workers that report within it receive the same model."""
    synchronous_rounds: Annotated[int, Ge(0), Le(1_000_000)] = 0
    """Number of synchronous warm-up rounds."""


class AsyncDiLoCo(Algorithm[Hyper]):
    """Asynchronous DiLoCo with Delayed Nesterov and Dynamic Local Updates."""

    Hyper = Hyper
    roles = ("server",)
    reference = "Liu et al., Asynchronous Local-SGD Training for Language Modeling, 2024, arXiv:2401.09135"
    family = "local steps"
    status = "reconstructed"
    published = ("local_steps", "outer_lr", "outer_momentum", "every", "dynamic", "grace")
    search_space = {"local_steps": Range(2, 200), "outer_lr": Range(0.2, 1.5), "outer_momentum": (0.0, 0.5, 0.9)}
    fault_tolerance = "full"

    async def server(self, node: Node) -> None:
        hyper, model, version = self.hyper, node.initial_model(), 0
        outer_optimiser = DelayedNesterov(hyper.outer_lr, hyper.outer_momentum, hyper.every or len(node.workers))
        speeds = dict[str, float]()
        sent = await serve_model(node, "model", lambda: (model, version), now=False)
        while True:
            updates = []
            if version < hyper.synchronous_rounds * len(node.workers):
                with suppress(PeerLostError):  # while a worker is lost, the warm-up is asynchronous
                    updates = await node.gather("change", node.workers)
            if not updates:
                updates = [await node.recv("change")]
                if hyper.grace:
                    await node.sleep(hyper.grace)
                    while message := node.poll("change"):
                        updates.append(message)
            for update in updates:
                outer_optimiser.step(model, update.vector)
                node.log("staleness", version - update.version, update.sender)
                version += 1
                speeds[update.sender] = update.meta["speed"]
            trained = {update.sender: sent[update.sender] - update.vector for update in updates}  # w = x - D
            node.snapshot(model, version, average=trained)
            sent |= dict.fromkeys(trained, model.copy())
            for update in updates:
                ratio = speeds[update.sender] / max(speeds.values()) if hyper.dynamic else 1.0
                meta = {"steps": max(1, round(ratio * hyper.local_steps))}
                node.post(update.sender, "model", model, version=version, meta=meta)

    async def worker(self, node: Node) -> None:
        model, version, steps = node.initial_model(), 0, self.hyper.local_steps
        if node.restarted:
            reply = await node.recv("model", node.server)
            model, version = reply.vector, reply.version
        while True:
            start = node.now()
            pseudo_grad = model - await node.train(model, steps, reset=False)
            meta = {"speed": steps / (node.now() - start)}
            await node.send(node.server, "change", pseudo_grad, version=version, meta=meta)
            reply = await node.recv("model", node.server)
            model, version, steps = reply.vector, reply.version, reply.meta.get("steps", steps)

    def get_traits(self) -> Traits:
        return replace(
            PLAIN_SGD,
            has_stale_updates=True,
            supplies_average=True,
            has_common_rounds=False,
            needs_lr_agreement=False,
            updates_per_round=1,
        )
