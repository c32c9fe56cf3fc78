"""LB-BSP: synchronous SGD with batch sizes proportional to worker throughput.

Chen, Weng, Wang, Li, Li: "Semi-Dynamic Load Balancing: Efficient Distributed Learning in Non-Dedicated Environments",
SoCC 2020 (arXiv:1806.02508).

    worker i:  g_i on b_i samples, which takes t_i seconds;  push (g_i, t_i)
    server:    x = x - eta * sum_i b_i g_i / sum_i b_i
               v_i = moving average of b_i / t_i;  b_i = global batch size * v_i / sum_j v_j

Each update is one step on the union of the mini-batches, so with homogeneous workers this is SSGD. The paper predicts
v_i with a neural network instead of a moving average. Its separate rule for GPUs is not implemented.

`every: 100` rebalances once per epoch of 100 steps, as in DBS (Ye et al. 2020, arXiv:2007.11831). `travel` is an
extension that also gives smaller batches to workers on slow links.
"""

from dataclasses import dataclass, replace
from itertools import count
from typing import Annotated

import numpy as np
from annotated_types import Ge, Le, Lt

from testbed.api import PLAIN_SGD, Algorithm, Node, Traits, apportion, send_model, weighted_mean


@dataclass(frozen=True)
class Hyper:
    """Hyperparameters of LB-BSP."""

    every: Annotated[int, Ge(1), Le(1_000_000)] = 1
    """Number of rounds between batch size updates."""
    memory: Annotated[float, Ge(0), Lt(1)] = 0.5
    """Decay of the moving average of worker throughput."""
    travel: bool = False
    """Whether the throughput estimate includes communication time."""


class LBBSP(Algorithm[Hyper]):
    """Synchronous SGD with batch sizes proportional to worker throughput."""

    Hyper = Hyper
    roles = ("server",)
    reference = "Chen et al., Semi-Dynamic Load Balancing, 2020, arXiv:1806.02508"
    family = "synchronous"
    status = "reconstructed"
    published = ("memory",)

    async def server(self, node: Node) -> None:
        model, optimiser, num_workers = node.initial_model(), node.optimiser(), len(node.workers)
        batch_sizes, speeds = [node.batch_size] * num_workers, np.zeros(num_workers)
        for version in count():
            meta = {"sizes": batch_sizes, "sent": node.now()}
            await send_model(node, node.workers, "model", model, version=version, meta=meta)
            messages = await node.gather("gradient", node.workers, version=version)
            gradient = weighted_mean([message.vector for message in messages], batch_sizes)
            optimiser.step(model, gradient, node.lr, raw=True)  # x = x - eta * sum_i b_i g_i / sum_i b_i
            node.snapshot(model, version + 1)
            decay = self.hyper.memory if version else 0.0
            speeds = decay * speeds + (1 - decay) * np.array([message.meta["speed"] for message in messages])
            if (version + 1) % self.hyper.every == 0:
                batch_sizes = apportion(speeds.tolist(), node.batch_size * num_workers)

    async def worker(self, node: Node) -> None:
        while True:
            message = await node.recv("model", node.server)
            batch_size, start = message.meta["sizes"][node.rank], node.now()
            gradient = await node.gradient(message.vector, batch=batch_size, raw=True)
            seconds = node.now() - start
            if self.hyper.travel:
                seconds += 2 * (start - message.meta["sent"])  # assumes equal upload and download times
            node.log("batch", batch_size)
            meta = {"speed": batch_size / max(seconds, 1e-9)}
            await node.send(node.server, "gradient", gradient.vector, version=message.version, meta=meta)

    def get_traits(self) -> Traits:
        return replace(PLAIN_SGD, needs_lr_agreement=False)
