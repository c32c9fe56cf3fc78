"""DSE-SGD: local steps, then two averages with neighbours, one of models and one of what the steps have changed.

Luo, Zhang, Zhang, Li, Gao: "Decentralized Local Updates with Dual-Slow Estimation and Momentum-based Variance-Reduction
for Non-Convex Optimization", ECAI 2023 (arXiv:2307.08299), and its public code. With mix(v) = sum_j W_ij v_j:

    worker i:  h' = x - (x after K local steps)
               y = mix(y + h' - h);  h = h'            y follows the mean change of all; at first y = h = 0
               x = mix(x - y)

Local steps pull workers with unequal data apart; here all agree once they are at rest, as if a server had averaged
them.

`variance_reduction: true` is DSE-MVR. A local step follows v instead of its gradient, and both gradients that make up v
are of one mini-batch b:

    v = g(x; b) + (1 - a) (v - g(x one step before; b)),  and in each round at first that of all local samples

That takes twice the time per step, and as long as a pass through the samples in each round.
"""

from dataclasses import dataclass
from itertools import count
from typing import Annotated

import numpy as np
from annotated_types import Ge, Gt, Le

from testbed.api import Algorithm, GraphKind, Node, Vector, graph_of, mixing_weights


@dataclass(frozen=True)
class Hyper:
    """Hyper-parameters of DSE-SGD."""

    local_steps: Annotated[int, Ge(1), Le(1_000_000)] = 7
    """K: local steps in a round."""
    variance_reduction: bool = False
    """Whether local steps are those of DSE-MVR."""
    renewal: Annotated[float, Ge(0), Le(1)] = 0.01
    """a: how much of v is the newest gradient alone; a tenth of the learning rate in the authors' code."""
    first_batch: Annotated[int, Gt(0), Le(65_536)] | None = None
    """Samples of the gradient that begins a round of DSE-MVR; by default as many as the worker holds."""
    graph: GraphKind = "ring"
    """Who is a neighbour, as for `dpsgd`."""


class DSESGD(Algorithm[Hyper]):
    """Local steps and averages with neighbours, which all end in one model."""

    Hyper = Hyper
    reference = "Luo et al., Decentralized Local Updates with Dual-Slow Estimation, 2023, arXiv:2307.08299"
    family = "gossip"
    status = "faithful"

    async def worker(self, node: Node) -> None:
        weights = mixing_weights(graph_of(self.hyper.graph, node.sites), node.name)
        x = node.initial_model()
        y = h = np.zeros_like(x)
        for version in count(1):
            if self.hyper.variance_reduction:
                change = x - await self.reduced_steps(node, x)
            else:
                change = x - await node.train(x, self.hyper.local_steps)
            y = await node.mix(weights, "changes", y + change - h, version=version)
            h = change
            x = await node.mix(weights, "models", x - y, version=version)
            node.snapshot(x, version)

    async def reduced_steps(self, node: Node, x: Vector) -> Vector:
        """Return the model after local steps with variance reduction."""
        keep, optimiser = np.float32(1 - self.hyper.renewal), node.optimiser()
        v = (await node.gradient(x, batch=self.hyper.first_batch or node.samples, distinct=True)).vector
        for _ in range(self.hyper.local_steps - 1):
            before, x = x, optimiser.decay_factor(node.lr) * x - np.float32(node.lr) * v
            new = await node.gradient(x)
            old = await node.gradient(before, again=True)  # of the same mini-batch
            v = new.vector + keep * (v - old.vector)
        return optimiser.decay_factor(node.lr) * x - np.float32(node.lr) * v
