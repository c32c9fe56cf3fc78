"""NBSync: computing goes on while the global model is being synchronised.

Zhou, Li, Yu, Luo, Sun: "NBSync: Parallelism of Local Computing and Global Synchronization for Fast Distributed
Machine Learning in WANs", IEEE Transactions on Services Computing, 2023 (10.1109/TSC.2023.3304312), as the
authors' published code does it.

    worker i:  w = base = W_0;  one local step;  push w - base
               then, over and over:
                   w <- one local step from w
                   has a whole new global model W arrived?  push w - base, without what was pushed of it before;
                   w = base = W
    server:    on the N-th change of a round:  W_{r+1} = W_r + server_lr * (1/N) * sum_i change_i

With L_i(W, n) for the model after n local steps of worker i from W, and server_lr = 1, from the third model on
W_{r+1} = W_r + (1/N) sum_i (L_i(W_{r-1}, n_i) - W_{r-1}): FedAvg on changes that are one round late, where the
number of local steps n_i is whatever fits into the round. No worker ever waits for the network, unless `n_max` says so.

Differences from the published code: there the first step is pushed twice, alone and again within the second
change; here every step counts once. There the server acknowledges and is then asked for the model; here it sends
the model at once, which saves a round trip, as in this testbed's other algorithms.

If a round is so long that local steps nearly solve the local problem, the delay of one round makes the global
model oscillate: on a quadratic of curvature h the change is s = 1 - (1 - lr h)^n of the way, and with W counted from
the optimum W_{r+1} = W_r - s W_{r-1}. That leaves sqrt(s) of the distance after a round, FedAvg 1 - s of it. `n_max`
bounds n; `experiments/nbsync-swings.yaml` shows it.
"""

from dataclasses import dataclass
from itertools import count
from typing import Annotated, Literal

import numpy as np
from annotated_types import Ge, Gt, Le

from testbed.api import Algorithm, Message, Node, Vector, weighted_mean


@dataclass(frozen=True)
class Hyper:
    """Hyper-parameters of NBSync."""

    server_lr: Annotated[float, Gt(0)] = 1.0
    """How far the server follows the mean change."""
    n_max: Annotated[int, Ge(0), Le(1_000_000)] = 0
    """Maximum local steps per round, after which the worker waits; 0 sets no limit."""
    momentum: Literal["keep", "reset"] = "keep"
    """Whether a worker keeps or resets its momentum when it takes over a global model."""
    normalise: bool = False
    """Whether changes count per local step (FedNova without momentum), so fast workers do not outweigh slow ones."""


class NBSync(Algorithm[Hyper]):
    """Local steps until the next global model arrives, which is one round late."""

    Hyper = Hyper
    roles = ("server",)
    reference = "Zhou et al., NBSync, IEEE TSC, 2023, 10.1109/TSC.2023.3304312"
    family = "local steps"
    status = "faithful"

    async def server(self, node: Node) -> None:
        model = node.initial_model()
        for version in count():
            pushed = await node.gather("change", node.workers, version=version)
            model += np.float32(self.hyper.server_lr) * self.mean(pushed)  # W_{r+1} = W_r + (1/N) sum_i change_i
            node.snapshot(model, version + 1)
            await node.broadcast(node.workers, "model", model, version=version + 1)

    def mean(self, pushed: list[Message]) -> Vector:
        changes, steps = [message.vector for message in pushed], [message.meta["steps"] for message in pushed]
        if self.hyper.normalise:  # mean(n) * mean_i(change_i / n_i)
            changes = [change * np.float32(np.mean(steps) / n) for change, n in zip(changes, steps, strict=True)]
        return weighted_mean(changes)

    async def worker(self, node: Node) -> None:
        base = node.initial_model()
        model = await node.train(base, 1)
        pushed = model - base  # the part of the change since base that was pushed
        self.push(node, pushed, 1, round=0)
        reset = False
        for round in count(1):
            steps, arrived = 0, None
            while arrived is None:
                if steps == self.hyper.n_max > 0:
                    arrived = await node.recv("model", node.server)
                else:
                    model = await node.train(model, 1, reset=reset)
                    steps, reset = steps + 1, False
                    arrived = node.poll("model", node.server)
            self.push(node, model - base - pushed, steps, round)
            model = base = arrived.vector
            pushed = np.zeros_like(base)
            reset = self.hyper.momentum == "reset"

    def push(self, node: Node, change: Vector, steps: int, round: int) -> None:
        """Send a change while the next steps are taken."""
        node.note("steps", steps)
        node.spawn(node.send(node.server, "change", change, version=round, meta={"steps": steps}))
