"""DGC: only the largest gradients travel, and the others pile up until they are.

Lin, Han, Mao, Wang, Dally: "Deep Gradient Compression: Reducing the Communication Bandwidth for Distributed Training",
ICLR 2018 (arXiv:1712.01887).

    worker i:  u_i = b u_i + g_i(x);  v_i = v_i + u_i
               s_i = the k largest numbers of v_i;  there, v_i = u_i = 0
               send s_i to all others;  S = the mean of all;  x = x - lr S

So every gradient counts in the end. With b = 0 this is top-k with error feedback.

With unequal data, momentum of one's own leads workers apart. `momentum: global` is GMC (Shi, Zhao, Xie, Gao, Li 2019,
arXiv:1905.12948), which adds that of all instead. Everybody knows it, as it is the last step:

    worker i:  v_i = v_i + g_i(x) + b S

As in DGC's paper, each of N workers clips its gradient before accumulating it, at the workload's `clip` / sqrt(N). The
paper selects the top k of each tensor; here they are those of the whole model. GMC's paper sums them on a server. Of
the workload's optimiser, only weight decay is used.
"""

from dataclasses import dataclass
from itertools import count
from typing import Annotated, Literal

import numpy as np
from annotated_types import Ge, Gt, Le, Lt

from testbed.api import Algorithm, Node, count_sparse_bytes, largest, sparse_mean, sparse_vector


@dataclass(frozen=True)
class Hyper:
    """Hyper-parameters of DGC."""

    share: Annotated[float, Gt(0), Le(1)] = 0.01
    """The share of a gradient's numbers that a worker sends; 0.001 in the paper."""
    warm_up: Annotated[int, Ge(0), Le(1_000_000)] = 0
    """Steps at the start in which that share falls from 1, by the same factor at each; 4 epochs in the paper."""
    momentum: Literal["local", "global"] = "local"
    """Whose momentum it is: each worker's own, or that of all."""
    beta: Annotated[float, Ge(0), Lt(1)] = 0.9
    """b: momentum."""


class DGC(Algorithm[Hyper]):
    """A common step along the largest gradients, while the others wait for their turn."""

    Hyper = Hyper
    reference = "Lin et al., Deep Gradient Compression, 2018, arXiv:1712.01887"
    family = "compression"
    status = "reconstructed"

    async def worker(self, node: Node) -> None:
        hyper, beta, x = self.hyper, np.float32(self.hyper.beta), node.initial_model()
        velocity, kept, mean = np.zeros_like(x), np.zeros_like(x), np.zeros_like(x)  # u_i, v_i and S
        optimiser, parameters = node.optimiser(), node.payload_tensors[-1].stop
        for step in count(1):
            gradient = (await node.gradient(x, raw=True)).vector
            gradient = optimiser.regularise(x, optimiser.clip(gradient, scale=len(node.workers) ** -0.5))
            if hyper.momentum == "local":
                velocity = beta * velocity + gradient
                kept += velocity
            else:
                kept += gradient + beta * mean
            share = hyper.share ** min(1.0, step / hyper.warm_up) if hyper.warm_up else hyper.share
            chosen = largest(kept, max(1, round(share * len(x))), chunk=len(x))
            message = sparse_vector(chosen, kept[chosen], bits=32)
            kept[chosen] = velocity[chosen] = 0
            await node.charge_compression("top_k")
            size = count_sparse_bytes(max(1, round(share * parameters)), parameters, bits=32)
            # Around a ring, messages as small as these would take N - 1 delays instead of one.
            gathered = await node.all_to_all(
                node.workers, f"largest {step}", [message] * len(node.workers), payload_bytes=size
            )
            mean = sparse_mean(gathered, len(x))
            x = optimiser.decay_factor(node.lr) * x - np.float32(node.lr) * mean
            if node.rank == 0:  # all have the same model
                node.snapshot(x, step)
