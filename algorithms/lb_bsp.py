"""LB-BSP: synchronous SGD in which a worker's mini-batch is as large as it is fast.

Chen, Weng, Wang, Li, Li: "Semi-Dynamic Load Balancing: Efficient Distributed Learning in Non-Dedicated Environments",
SoCC 2020 (arXiv:1806.02508).

    worker i:  g_i on b_i samples, which takes t_i seconds;  push (g_i, t_i)
    server:    x = x - e * sum_i b_i g_i / sum_i b_i
               v_i = the mean of b_i / t_i over the last rounds;  b_i = v_i / sum v  of all samples of a round

A step is that on all mini-batches together, whatever their sizes, so with equal speeds this is SSGD. The paper predicts
v_i with a neural network; here it is a moving average. Its second rule, for GPUs, is left out.

`every: 100` changes the sizes once an epoch of 100 steps, as DBS does (Ye et al. 2020, arXiv:2007.11831). `travel` is
this project's own: who is far away computes less, too.
"""

from dataclasses import dataclass
from itertools import count
from typing import Annotated

import numpy as np
from annotated_types import Ge, Le, Lt

from testbed.api import Algorithm, Node, shares, weighted_mean


@dataclass(frozen=True)
class Hyper:
    """Hyper-parameters of LB-BSP."""

    every: Annotated[int, Ge(1), Le(1_000_000)] = 1
    """Rounds after which the sizes of mini-batches change."""
    memory: Annotated[float, Ge(0), Lt(1)] = 0.5
    """How much of a worker's speed is that of earlier rounds."""
    travel: bool = False
    """Whether the time that models and gradients are under way counts like computing."""


class LBBSP(Algorithm[Hyper]):
    """One global step per round, on mini-batches whose sizes follow speed."""

    Hyper = Hyper
    roles = ("server",)
    reference = "Chen et al., Semi-Dynamic Load Balancing, 2020, arXiv:1806.02508"
    family = "synchronous"
    status = "reconstructed"

    async def server(self, node: Node) -> None:
        model, optimiser, workers = node.initial_model(), node.optimiser(), len(node.workers)
        sizes, speeds = [node.batch] * workers, np.zeros(workers)
        for version in count():
            meta = {"sizes": sizes, "sent": node.now()}
            await node.broadcast(node.workers, "model", model, version=version, meta=meta)
            pushed = await node.gather("gradient", node.workers, version=version)
            gradient = weighted_mean([message.vector for message in pushed], sizes)
            optimiser.step(model, gradient, node.lr, raw=True)  # x = x - e * sum_i b_i g_i / sum_i b_i
            node.snapshot(model, version + 1)
            memory = self.hyper.memory if version else 0.0
            speeds = memory * speeds + (1 - memory) * np.array([message.meta["speed"] for message in pushed])
            if (version + 1) % self.hyper.every == 0:
                sizes = shares(speeds.tolist(), node.batch * workers)

    async def worker(self, node: Node) -> None:
        while True:
            pulled = await node.recv("model", node.server)
            size, began = pulled.meta["sizes"][node.rank], node.now()
            gradient = await node.gradient(pulled.vector, batch=size, raw=True)
            seconds = node.now() - began
            if self.hyper.travel:
                seconds += 2 * (began - pulled.meta["sent"])  # the gradient takes about as long as the model
            node.note("batch", size)
            meta = {"speed": size / max(seconds, 1e-9)}
            await node.send(node.server, "gradient", gradient.vector, version=pulled.version, meta=meta)
