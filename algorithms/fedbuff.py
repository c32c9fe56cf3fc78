"""FedBuff: federated learning with buffered asynchronous aggregation.

Nguyen, Malik, Zhan, Yousefpour, Rabbat, Malek, Huba: "Federated Learning with Buffered Asynchronous Aggregation",
AISTATS 2022 (arXiv:2106.06639), algorithm 1.

    server:    x_0, t = 0;  on (D, tau):  S = S + D / sqrt(1 + t - tau)
                            every n-th time:  x_{t+1} = x_t - eta S / n;  S = 0;  t = t + 1
                            send x_t to a random idle worker
    worker:    w = x_t after H local steps;  send (x_t - w, t)

`fraction` is the paper's concurrency divided by the number of workers. By default, all workers train continuously.
"""

from dataclasses import dataclass, replace
from typing import Annotated

import numpy as np
from annotated_types import Ge, Gt, Le

from testbed.api import (
    PLAIN_SGD,
    Algorithm,
    ClientPool,
    EpochOptions,
    Node,
    Range,
    SamplingOptions,
    Traits,
    Vector,
    get_count,
    weighted_mean,
)


@dataclass(frozen=True)
class Hyper(SamplingOptions, EpochOptions):
    """Hyperparameters of FedBuff."""

    local_steps: Annotated[int, Ge(1), Le(1_000_000)] = 10
    """H: local steps per update."""
    buffer: Annotated[int, Ge(1), Le(1_000_000)] | None = None
    """n: buffer size in updates; defaults to half the workers that train at a time (10 in the paper)."""
    server_lr: Annotated[float, Gt(0)] = 1.0
    """eta: server learning rate."""


class FedBuff(Algorithm[Hyper]):
    """Federated learning with buffered asynchronous aggregation."""

    Hyper = Hyper
    roles = ("server",)
    reference = "Nguyen et al., Federated Learning with Buffered Asynchronous Aggregation, 2022, arXiv:2106.06639"
    family = "asynchronous"
    status = "faithful"
    published = ("local_steps", "buffer", "server_lr", "fraction")
    search_space = {"local_steps": Range(2, 200), "server_lr": Range(0.25, 2.0)}
    fault_tolerance = "full"

    async def server(self, node: Node) -> None:
        model, version = node.initial_model(), 0
        clients = ClientPool(node, self.hyper, "model", lambda: (model, version))
        capacity = self.hyper.buffer or -(-clients.size // 2)
        buffer, num_buffered = np.zeros_like(model), 0
        trained: dict[str, tuple[Vector, float]] = {}  # w and its weight for each buffered update, for scoring
        await clients.start()
        while True:
            update = await node.recv("change")
            staleness = version - update.version
            node.log("staleness", staleness, update.sender)
            buffer += update.vector / np.float32(np.sqrt(1 + staleness))
            num_buffered += 1
            trained[update.sender] = clients.sent[update.sender] - update.vector, (1 + staleness) ** -0.5
            if num_buffered == capacity:
                model = model - np.float32(self.hyper.server_lr / capacity) * buffer
                buffer, num_buffered, version = np.zeros_like(model), 0, version + 1
                if clients.size == len(node.workers):
                    node.snapshot(model, version, average=trained)
                else:  # idle workers have no model, so only the buffered ones count
                    models, weights = zip(*trained.values(), strict=True)
                    node.snapshot(model, version, average=weighted_mean(models, weights))
                trained = {}
            clients.replace(update.sender)

    async def worker(self, node: Node) -> None:
        while True:
            message = await node.recv("model", node.server)
            delta = message.vector - await node.train(message.vector, self.hyper.local_steps)
            await node.send(node.server, "change", delta, version=message.version)

    def get_traits(self) -> Traits:
        return replace(
            PLAIN_SGD,
            resets_optimiser=True,
            has_stale_updates=True,
            supplies_average=True,
            needs_lr_agreement=False,
            updates_per_round=get_count(self.hyper, "buffer", 0),
            updates_per_worker=0.5,
        )
