"""Asynchronous DiLoCo: a server takes in each worker's change as it comes, and nobody waits long for another.

Liu et al.: "Asynchronous Local-SGD Training for Language Modeling", 2024 (arXiv:2401.09135).

    worker i:  w = x after H_i local steps;  send D = x - w;  go on with the server's x
    server:    on D:  s = s + D;  x = x - e D / n;  after the grace period, send x to all who have sent a D in it
               every n-th time also:  v = m v + s / n;  x = x - e m v;  s = 0        (delayed Nesterov)
               H_i = H times the worker's speed / that of the fastest, rounded       (DyLU)

If n changes began with the same x, that is one step of DiLoCo. So with equal workers and a grace period in which all
their changes arrive, this is DiLoCo. The paper does not say how long its own lasts; here there is none by default. How
speeds are measured is reconstructed: from each worker's last round, and in the first one all take H steps.

The paper continues from a trained model; from scratch, late changes can do harm. `synchronous_rounds` begins with
rounds in which the server answers only when all have sent their changes, as in DiLoCo.
"""

from dataclasses import dataclass
from typing import Annotated

from annotated_types import Ge, Gt, Le, Lt

from testbed.api import Algorithm, DelayedNesterov, Node


@dataclass(frozen=True)
class Hyper:
    """Hyper-parameters of asynchronous DiLoCo."""

    local_steps: Annotated[int, Ge(1), Le(1_000_000)] = 50
    """H: local steps of the fastest worker."""
    outer_lr: Annotated[float, Gt(0)] = 0.7
    """e: how far n changes move the model; 0.1 or 0.7 in the paper."""
    outer_momentum: Annotated[float, Ge(0), Lt(1)] = 0.9
    """m: momentum of the outer step."""
    every: Annotated[int, Ge(1), Le(1_000_000)] | None = None
    """n: changes after which the momentum is renewed; by default the number of workers."""
    dynamic: bool = True
    """Whether slow workers take fewer steps (DyLU)."""
    grace: Annotated[float, Ge(0), Le(1_000_000)] = 0.0
    """Seconds that a worker waits for others to send their changes, and to go on from the same model."""
    synchronous_rounds: Annotated[int, Ge(0), Le(1_000_000)] = 0
    """Rounds at the start in which all wait for each other."""


class AsyncDiLoCo(Algorithm[Hyper]):
    """Many local steps, and an outer step with delayed momentum for every worker's change."""

    Hyper = Hyper
    roles = ("server",)
    reference = "Liu et al., Asynchronous Local-SGD Training for Language Modeling, 2024, arXiv:2401.09135"
    family = "local steps"
    status = "reconstructed"

    async def server(self, node: Node) -> None:
        hyper, model, version = self.hyper, node.initial_model(), 0
        outer = DelayedNesterov(hyper.outer_lr, hyper.outer_momentum, hyper.every or len(node.workers))
        speeds = dict[str, float]()
        while True:
            if version < hyper.synchronous_rounds * len(node.workers):
                changes = await node.gather("change", node.workers)
            else:
                changes = [await node.recv("change")]
                if hyper.grace:
                    await node.sleep(hyper.grace)
                    while late := node.poll("change"):
                        changes.append(late)
            for trained in changes:
                outer.step(model, trained.vector)
                node.note("staleness", version - trained.version, trained.sender)
                version += 1
                speeds[trained.sender] = trained.meta["speed"]
            node.snapshot(model, version)
            for trained in changes:
                share = speeds[trained.sender] / max(speeds.values()) if hyper.dynamic else 1.0
                steps = {"steps": max(1, round(share * hyper.local_steps))}
                node.spawn(node.send(trained.sender, "model", model, version=version, meta=steps))

    async def worker(self, node: Node) -> None:
        model, version, steps = node.initial_model(), 0, self.hyper.local_steps
        while True:
            began = node.now()
            change = model - await node.train(model, steps, reset=False)
            speed = {"speed": steps / (node.now() - began)}
            await node.send(node.server, "change", change, version=version, meta=speed)
            answer = await node.recv("model", node.server)
            model, version, steps = answer.vector, answer.version, answer.meta["steps"]
