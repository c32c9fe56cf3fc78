"""DES-LOC: local Adam, in which the parameters and each moment are averaged at their own periods.

Iacob et al.: "DES-LOC: Desynced Low Communication Adaptive Optimizers for Training Foundation Models", 2025
(arXiv:2505.22549), algorithm 1.

    at each step t:  g = the clipped gradient at x
                     if t mod K_u = 0:  u = the mean of the workers' u
                     if t mod K_v = 0:  v = the mean of the workers' v
                     if t mod K_x = 0:  x = the mean of the workers' x
                     update u, v and x with g

The workload's `clip` limits the gradient's norm, whereas the paper clips each coordinate. Buffers are averaged with x.
"""

from dataclasses import dataclass, replace
from itertools import count
from typing import Annotated

import torch
from annotated_types import Ge

from testbed.api import PLAIN_SGD, Algorithm, Node, Traits


@dataclass(frozen=True)
class Hyper:
    """Hyperparameters of DES-LOC. The paper recommends K_u = 3 K_x and K_v = 6 K_x."""

    local_steps: Annotated[int, Ge(1)] = 10
    """K_x: period of the parameters."""
    first_moment_steps: Annotated[int, Ge(1)] = 30
    """K_u: period of the first moment, or of SGD's momentum."""
    second_moment_steps: Annotated[int, Ge(1)] = 60
    """K_v: period of the second moment."""


class DesLoc(Algorithm[Hyper]):
    """Local adaptive optimisation with a period for each state."""

    Hyper = Hyper
    uses_torch = True
    reference = "Iacob et al., DES-LOC, 2025, arXiv:2505.22549"

    async def worker(self, node: Node) -> None:
        net = node.build_model()
        optimiser = node.build_optimiser(net)
        k_x, k_u, k_v = self.hyper.local_steps, self.hyper.first_moment_steps, self.hyper.second_moment_steps
        for t in count():
            async for batch in node.batches(1):
                optimiser.zero_grad()
                node.loss(net, batch).backward()
            for name, period in (("exp_avg", k_u), ("momentum_buffer", k_u), ("exp_avg_sq", k_v)):
                if t % period == 0:
                    await average(node, name, [state[name] for state in optimiser.state.values() if name in state])
            if t > 0 and t % k_x == 0:  # all workers start from the same x
                await average(node, "model", list(node.get_trained_state(net).values()))
                if node.rank == 0:
                    node.snapshot(net, t // k_x)
            optimiser.step()

    def get_traits(self) -> Traits:
        return replace(PLAIN_SGD, uses_rings=True, ordered_structure="ring")


async def average(node: Node, tag: str, tensors: list[torch.Tensor]) -> None:
    """Replace each tensor with its mean over all workers."""
    if tensors:
        for tensor, total in zip(tensors, await node.all_reduce(node.workers, tag, tensors), strict=True):
            tensor.copy_(total / len(node.workers))
