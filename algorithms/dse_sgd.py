"""DSE-SGD: decentralised local updates with dual-slow estimation.

Luo, Zhang, Zhang, Li, Gao: "Decentralized Local Updates with Dual-Slow Estimation and Momentum-based Variance-Reduction
for Non-Convex Optimization", ECAI 2023 (arXiv:2307.08299), and its reference code. With mix(v) = sum_j W_ij v_j:

    worker i:  h' = x - (x after K local steps)
               y = mix(y + h' - h);  h = h'            y tracks the mean update; initially y = h = 0
               x = mix(x - y)

Tracking corrects client drift on non-IID data: at a fixed point, the workers reach the same consensus as with
centralised averaging.

`variance_reduction: true` selects DSE-MVR, whose local steps use the estimator v. Both gradients are computed on the
same mini-batch b, and v is reset to the full local gradient at the start of each round:

    v = g(x; b) + (1 - a) (v - g(x_prev; b))

This doubles the step time and adds one pass over the local dataset per round.
"""

from dataclasses import dataclass, replace
from itertools import count
from typing import Annotated

import numpy as np
from annotated_types import Ge, Gt, Le

from testbed.api import (
    PLAIN_SGD,
    Algorithm,
    EpochOptions,
    GraphChoice,
    GraphOptions,
    Node,
    Range,
    Traits,
    UpdateRuleOptions,
    Vector,
    mixing_weights,
)


@dataclass(frozen=True)
class Hyper(GraphOptions, UpdateRuleOptions, EpochOptions):
    """Hyperparameters of DSE-SGD."""

    local_steps: Annotated[int, Ge(1), Le(1_000_000)] = 7
    """K: local steps per round."""
    variance_reduction: bool = False
    """Whether to use momentum-based variance reduction (DSE-MVR)."""
    renewal: Annotated[float, Ge(0), Le(1)] = 0.01
    """a: weight of the current gradient in v; lr / 10 in the authors' code."""
    first_batch: Annotated[int, Gt(0), Le(65_536)] | None = None
    """Batch size of the first gradient in a DSE-MVR round; defaults to the local dataset size."""
    graph: GraphChoice = "ring"
    """Communication graph, as for `dpsgd`."""

    def replaces_optimiser(self) -> bool:
        return self.variance_reduction


class DSESGD(Algorithm[Hyper]):
    """Decentralised local SGD with slow gradient tracking."""

    Hyper = Hyper
    reference = "Luo et al., Decentralized Local Updates with Dual-Slow Estimation, 2023, arXiv:2307.08299"
    family = "gossip"
    status = "faithful"
    published = ("local_steps", "variance_reduction", "renewal", "first_batch", "graph")
    search_space = {"local_steps": Range(2, 200), "graph": ("ring", "exponential")}

    async def worker(self, node: Node) -> None:
        weights = mixing_weights(await self.hyper.find_graph(node), node.name)
        x = node.initial_model()
        y = h = np.zeros_like(x)
        for version in count(1):
            if self.hyper.variance_reduction:
                delta = x - await self.reduced_steps(node, x)
            else:
                delta = x - await node.train(x, self.hyper.local_steps)
            y = await node.mix(weights, "changes", y + delta - h, version=version)
            h = delta
            x = await node.mix(weights, "models", x - y, version=version)
            node.snapshot(x, version)

    async def reduced_steps(self, node: Node, x: Vector) -> Vector:
        """Return the model after local steps with variance reduction."""
        beta, optimiser = np.float32(1 - self.hyper.renewal), node.optimiser()
        v = (await node.gradient(x, batch=self.hyper.first_batch or node.num_samples, distinct=True)).vector
        for _ in range(self.hyper.local_steps - 1):
            prev_x, x = x, optimiser.decay_factor(node.lr, gradient=v) * x - np.float32(node.lr) * v
            gradient = await node.gradient(x)
            prev_gradient = await node.gradient(prev_x, again=True)  # same mini-batch
            v = gradient.vector + beta * (v - prev_gradient.vector)
        return optimiser.decay_factor(node.lr, gradient=v) * x - np.float32(node.lr) * v

    def get_traits(self) -> Traits:
        return replace(
            PLAIN_SGD,
            resets_optimiser=not self.hyper.variance_reduction,
            scored_model="replicas",
            graph=self.hyper.graph_name,
            rounds="data_dependent",
            needs_lr_agreement=False,
        )
