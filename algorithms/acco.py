"""ACCO: gradient accumulation overlapped with communication.

Nabli et al.: "ACCO: Accumulate while you Communicate for Communication-Overlapped Sharded LLM Training", 2024
(arXiv:2406.02613).

    each worker:  A = gradient at x;  then repeat:
                  all-reduce A;      concurrently accumulate B = gradients at x
                  x' = x - lr * mean(A)
                  all-reduce A + B;  concurrently accumulate the next A = gradients at x'
                  x = x - lr * mean(A + B)

Each accumulation lasts until the concurrent all-reduce completes, and covers at least one mini-batch. The estimate x'
uses delayed gradients and does not update the optimiser state; half of the gradients applied to x are fresh. All
gradients have equal weight, so faster workers contribute more. Learning rates are also averaged, which keeps the
replicas identical.

The paper also shards the optimiser state, which does not affect the results.
"""

from dataclasses import replace
from itertools import count

import numpy as np

from testbed.api import PLAIN_SGD, Algorithm, Node, NoHyper, Optimiser, Task, Traits, Vector


class ACCO(Algorithm[NoHyper]):
    """Gradient accumulation overlapped with all-reduce, with delay compensation."""

    reference = "Nabli et al., ACCO: Accumulate while you Communicate, 2024, arXiv:2406.02613"
    family = "synchronous"
    status = "faithful"

    async def worker(self, node: Node) -> None:
        model, optimiser = node.initial_model(), node.optimiser()
        delayed = await self.gradients(node, model, None)  # A
        for version in count(1):
            reduction = node.spawn(node.all_reduce(node.workers, f"late {version}", delayed))
            fresh = await self.gradients(node, model, reduction)  # B
            estimate = model.copy()
            step(optimiser.copy(), estimate, await reduction)
            reduction = node.spawn(node.all_reduce(node.workers, f"all {version}", delayed + fresh))
            delayed = await self.gradients(node, estimate, reduction)
            step(optimiser, model, await reduction)
            if node.rank == 0:  # replicas are identical
                node.snapshot(model, version)

    async def gradients(self, node: Node, model: Vector, reduction: Task[Vector] | None) -> Vector:
        """Accumulate at least one gradient, continuing until `reduction` completes.

        Returns:
            The gradient sum, followed by the sum of the learning rates and the gradient count.
        """
        total = np.zeros(len(model) + 2, np.float32)
        while total[-1] == 0 or not (reduction is None or reduction.done):
            gradient = await node.gradient(model, raw=True)
            total += np.append(gradient.vector, np.array([node.lr, 1], np.float32))
        node.log("gradients", float(total[-1]))
        return total

    def get_traits(self) -> Traits:
        return replace(
            PLAIN_SGD,
            uses_rings=True,
            ordered_structure="ring",
            needs_lr_agreement=False,
            trains_while_waiting=True,
        )


def step(optimiser: Optimiser, model: Vector, total: Vector) -> None:
    """Apply the mean gradient in a buffer accumulated by `ACCO.gradients`."""
    lr, num_grads = total[-2:]
    optimiser.step(model, total[:-2] / num_grads, float(lr / num_grads), raw=True)
