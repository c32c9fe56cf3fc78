"""Deep Gradient Compression: top-k sparsification with error feedback and momentum correction.

Lin, Han, Mao, Wang, Dally: "Deep Gradient Compression: Reducing the Communication Bandwidth for Distributed Training",
ICLR 2018 (arXiv:1712.01887).

    worker i:  u_i = b u_i + g_i(x);  v_i = v_i + u_i
               s_i = top-k(v_i);  v_i = u_i = 0 at the selected indices
               all-gather s_i;  S = mean_i s_i;  x = x - lr S

Unsent entries accumulate in v_i until they are selected. With b = 0 this is plain top-k with error feedback.

Local momentum is biased on non-IID data. `momentum: global` selects GMC (Shi, Zhao, Xie, Gao, Li 2019,
arXiv:1905.12948), which uses the previous global update as momentum and needs no extra communication:

    worker i:  v_i = v_i + g_i(x) + b S

As in the DGC paper, each of the N workers clips its gradient to the workload's `clip` / sqrt(N) before accumulation.
Top-k is global here but per tensor in the paper, and the GMC paper aggregates on a parameter server. The workload's
optimiser contributes only weight decay. Under AdamW, the workers of a custom model also exchange which tensors they
used, as DistributedDataParallel does, since a sparse update does not show it.
"""

from dataclasses import dataclass, replace
from itertools import count
from typing import Annotated, Literal

import numpy as np
from annotated_types import Ge, Gt, Le, Lt

from testbed.api import (
    PLAIN_SGD,
    Algorithm,
    Node,
    Range,
    Traits,
    UpdateRuleOptions,
    count_sparse_bytes,
    sparse_mean,
    sparse_vector,
    top_k,
)


@dataclass(frozen=True)
class Hyper(UpdateRuleOptions):
    """Hyperparameters of DGC."""

    share: Annotated[float, Gt(0), Le(1)] = 0.01
    """Density: fraction of gradient entries sent; 0.001 in the paper."""
    warm_up: Annotated[int, Ge(0), Le(1_000_000)] = 0
    """Warm-up steps, over which the density decays exponentially from 1; 4 epochs in the paper."""
    momentum: Literal["local", "global"] = "local"
    """Momentum type: local (DGC) or global (GMC)."""
    beta: Annotated[float, Ge(0), Lt(1)] = 0.9
    """b: momentum."""


class DGC(Algorithm[Hyper]):
    """Top-k gradient sparsification with error feedback and momentum correction."""

    Hyper = Hyper
    reference = "Lin et al., Deep Gradient Compression, 2018, arXiv:1712.01887"
    family = "compression"
    status = "reconstructed"
    published = ("share", "warm_up", "beta")
    search_space = {"share": Range(0.001, 0.1), "beta": (0.0, 0.5, 0.9)}
    extension_space = {"momentum": ("local", "global")}

    async def worker(self, node: Node) -> None:
        hyper, beta, x = self.hyper, np.float32(self.hyper.beta), node.initial_model()
        velocity, residual, mean = np.zeros_like(x), np.zeros_like(x), np.zeros_like(x)  # u_i, v_i and S
        optimiser, num_params = node.optimiser(), node.payload_tensors[-1].stop
        for step in count(1):
            gradient = (await node.gradient(x, raw=True)).vector
            gradient = optimiser.regularise(x, optimiser.clip(gradient, scale=len(node.workers) ** -0.5))
            if hyper.momentum == "local":
                velocity = beta * velocity + gradient
                residual += velocity
            else:
                residual += gradient + beta * mean
            density = hyper.share ** min(1.0, step / hyper.warm_up) if hyper.warm_up else hyper.share
            indices = top_k(residual, max(1, round(density * len(x))), chunk=len(x))
            message = sparse_vector(indices, residual[indices], bits=32)
            residual[indices] = velocity[indices] = 0
            await node.charge_compression("top_k")
            used = optimiser.mark_used(gradient)
            size = count_sparse_bytes(max(1, round(density * num_params)), num_params, bits=32) + used.nbytes
            # Small messages are latency-bound, and a ring would take N - 1 hops instead of one.
            tag, copies = f"largest {step}", [np.concatenate([used, message])] * len(node.workers)
            parts = await node.all_to_all(node.workers, tag, copies, payload_bytes=size)
            mean = sparse_mean([part[len(used) :] for part in parts], len(x))
            used = np.sum([part[: len(used)] for part in parts], axis=0)
            x = optimiser.decay_factor(node.lr, used=used) * x - np.float32(node.lr) * mean
            if node.rank == 0:  # replicas are identical
                node.snapshot(x, step)

    def get_traits(self) -> Traits:
        return replace(
            PLAIN_SGD,
            compression=("top_k",),
            warm_up="warm_up" if self.hyper.warm_up else "",
            needs_lr_agreement=False,
        )
