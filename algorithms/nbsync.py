"""NBSync: non-blocking synchronisation, which overlaps local computation with global aggregation.

Zhou, Li, Yu, Luo, Sun: "NBSync: Parallelism of Local Computing and Global Synchronization for Fast Distributed
Machine Learning in WANs", IEEE Transactions on Services Computing, 2023 (10.1109/TSC.2023.3304312), following the
authors' published code.

    worker i:  w = base = W_0;  one local step;  push w - base
               repeat:
                   w <- one local step from w
                   if a new global model W has arrived:  push the unsent part of w - base;  w = base = W
    server:    on the N-th update of a round:  W_{r+1} = W_r + server_lr * (1/N) * sum_i delta_i

Let L_i(W, n) be worker i's model after n local steps from W. With server_lr = 1, from the third model onwards,
W_{r+1} = W_r + (1/N) sum_i (L_i(W_{r-1}, n_i) - W_{r-1}). This is FedAvg with updates that are one round stale, where
n_i is the number of steps that fit in the round. Workers never block unless `n_max` is set.

This implementation differs from the reference code in two ways. Every step is applied once, whereas the reference code
includes the first step in two updates. The server also sends the model directly instead of acknowledging the push and
waiting for a pull, which saves a round trip and matches the other built-in algorithms.

If local training nearly converges within a round, the staleness makes the global model oscillate. On a quadratic with
curvature h and optimum 0, W_{r+1} = W_r - s W_{r-1} with s = 1 - (1 - lr h)^n. The error contracts by sqrt(s) per
round, compared with 1 - s for FedAvg. `n_max` bounds n; see `experiments/nbsync-swings.yaml`. The average of the
workers' models, W_{r-1} + (1/N) sum_i delta_i, oscillates far less. `score: average` ranks it, as for gossip.

The authors' code has no hyperparameters, so all of them are extensions, as are rejoining workers. With `timeout` or
`quorum`, N is the number of updates that arrive in time.
"""

from dataclasses import dataclass, replace
from itertools import count
from typing import Annotated, Literal

import numpy as np
from annotated_types import Ge, Gt, Le

from testbed.api import (
    PLAIN_SGD,
    Algorithm,
    Message,
    Node,
    Range,
    RoundOptions,
    Rounds,
    Traits,
    Vector,
    poll_latest,
    recv_latest,
    weighted_mean,
)


@dataclass(frozen=True)
class Hyper(RoundOptions):
    """Hyperparameters of NBSync."""

    server_lr: Annotated[float, Gt(0)] = 1.0
    """Server learning rate."""
    n_max: Annotated[int, Ge(0), Le(1_000_000)] = 0
    """Maximum number of local steps per round; 0 means unlimited."""
    momentum: Literal["keep", "reset"] = "keep"
    """Whether local momentum is kept or reset when a global model arrives."""
    normalise: bool = False
    """Whether to normalise updates by step count (FedNova without momentum), to avoid bias towards fast workers."""


class NBSync(Algorithm[Hyper]):
    """Non-blocking local SGD with global updates that are one round stale."""

    Hyper = Hyper
    roles = ("server",)
    reference = "Zhou et al., NBSync, IEEE TSC, 2023, 10.1109/TSC.2023.3304312"
    family = "local steps"
    status = "faithful"
    published = ()
    extension_space = {"server_lr": Range(0.25, 2.0), "n_max": (0, 20, 100)}
    fault_tolerance = "quorum"
    _weights: dict[str, float] = {}  # set when the server starts

    async def server(self, node: Node) -> None:
        model = node.initial_model()
        rounds = Rounds(node, self.hyper)
        base = model  # W_{r-1}, from which the workers computed the updates of round r
        self._weights = {worker: node.get_weight(worker) for worker in node.workers}
        rounds.offer(node.workers, "model", model, version=0)
        for version in count():
            updates = await rounds.gather("change", node.workers, version=version)
            delta = self.mean(updates)  # (1/N) sum_i delta_i
            # This assumes that the workers restart from `base`. If yours do not, change it, or the score is wrong.
            average = base + delta  # of the workers' models; used only for scoring
            base = model
            model = model + np.float32(self.hyper.server_lr) * delta  # W_{r+1}
            node.snapshot(model, version + 1, average=average)
            await rounds.broadcast(node.workers, "model", model, version=version + 1)

    def mean(self, pushed: list[Message]) -> Vector:
        """Average the updates, optionally normalised by step count."""
        deltas = [message.vector for message in pushed]
        weights = [self._weights.get(message.sender, 1.0) for message in pushed]
        if self.hyper.normalise:  # mean(n) * mean_i(delta_i / n_i)
            steps = [message.meta["steps"] for message in pushed]
            mean_steps = np.average(steps, weights=weights)
            deltas = [delta * np.float32(mean_steps / n) for delta, n in zip(deltas, steps, strict=True)]
        return weighted_mean(deltas, weights)

    async def worker(self, node: Node) -> None:
        base, version = await Rounds.join(node, "model")  # W_0
        model = await node.train(base, 1)  # w
        sent_delta = model - base  # portion of model - base that has already been sent
        self.push(node, sent_delta, 1, version)  # gives the server a round to aggregate while this worker trains

        steps = 0  # n_i, since the last push
        message = None
        while True:
            model = await self._take_step(node, model, after=message)
            steps += 1
            message = await self._poll_model(node, steps)
            if message is not None:  # a new global model W has arrived
                delta = model - base - sent_delta  # the unsent part of w - base
                self.push(node, delta, steps, message.version)
                base = message.vector
                model = base  # w = base = W
                sent_delta = np.zeros_like(base)
                steps = 0

    async def _take_step(self, node: Node, model: Vector, after: Message | None) -> Vector:
        """Take a local step. `after` is the global model that has just arrived, if any."""
        reset_momentum = after is not None and self.hyper.momentum == "reset"
        return await node.train(model, 1, reset=reset_momentum)

    async def _poll_model(self, node: Node, steps: int) -> Message | None:
        """Return the new global model if it has arrived. After `n_max` steps, wait for it."""
        message = poll_latest(node, "model", node.server)
        if message is None and steps == self.hyper.n_max:
            message = await recv_latest(node, "model", node.server)
        return message

    def push(self, node: Node, delta: Vector, steps: int, round: int) -> None:
        """Send an update in the background."""
        node.log("steps", steps)
        node.spawn(node.send(node.server, "change", delta, version=round, meta={"steps": steps}))

    def get_traits(self) -> Traits:
        return replace(
            PLAIN_SGD,
            resets_optimiser=self.hyper.momentum == "reset",
            follows_weighting=True,
            has_stale_updates=True,
            supplies_average=True,
            needs_lr_agreement=False,
            trains_while_waiting=True,
        )
