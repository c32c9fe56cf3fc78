"""FedBuff: a server steps along the mean of a few workers' changes as soon as it has them.

Nguyen, Malik, Zhan, Yousefpour, Rabbat, Malek, Huba: "Federated Learning with Buffered Asynchronous Aggregation",
AISTATS 2022 (arXiv:2106.06639), algorithm 1.

    server:    x_0, t = 0;  on (D, tau):  S = S + D / sqrt(1 + t - tau)
                            every n-th time:  x_{t+1} = x_t - e S / n;  S = 0;  t = t + 1
                            send x_t to that worker
    worker:    w = x_t after H local steps;  send (x_t - w, t)

In the paper another client takes the place of one that has answered; here all workers go on.
"""

from dataclasses import dataclass
from typing import Annotated

import numpy as np
from annotated_types import Ge, Gt, Le

from testbed.api import Algorithm, Node


@dataclass(frozen=True)
class Hyper:
    """Hyper-parameters of FedBuff."""

    local_steps: Annotated[int, Ge(1), Le(1_000_000)] = 10
    """H: local steps of a task."""
    buffer: Annotated[int, Ge(1), Le(1_000_000)] | None = None
    """n: changes that make a step; by default half the number of workers; 10 in the paper."""
    server_lr: Annotated[float, Gt(0)] = 1.0
    """e: how far the server follows them."""


class FedBuff(Algorithm[Hyper]):
    """A common step for every few changes that arrive, without a barrier."""

    Hyper = Hyper
    roles = ("server",)
    reference = "Nguyen et al., Federated Learning with Buffered Asynchronous Aggregation, 2022, arXiv:2106.06639"
    family = "asynchronous"
    status = "faithful"

    async def server(self, node: Node) -> None:
        model, version = node.initial_model(), 0
        size = self.hyper.buffer or -(-len(node.workers) // 2)
        total, held = np.zeros_like(model), 0
        await node.broadcast(node.workers, "model", model, version=version)
        while True:
            trained = await node.recv("change")
            stale = version - trained.version
            node.note("staleness", stale, trained.sender)
            total += trained.vector / np.float32(np.sqrt(1 + stale))
            held += 1
            if held == size:
                model -= np.float32(self.hyper.server_lr / size) * total
                total, held, version = np.zeros_like(model), 0, version + 1
                node.snapshot(model, version)
            node.spawn(node.send(trained.sender, "model", model, version=version))

    async def worker(self, node: Node) -> None:
        while True:
            pulled = await node.recv("model", node.server)
            change = pulled.vector - await node.train(pulled.vector, self.hyper.local_steps)
            await node.send(node.server, "change", change, version=pulled.version)
