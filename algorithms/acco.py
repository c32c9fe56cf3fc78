"""ACCO: gradients pile up for as long as the last ones travel, so that nobody ever waits.

Nabli et al.: "ACCO: Accumulate while you Communicate for Communication-Overlapped Sharded LLM Training", 2024
(arXiv:2406.02613).

    each worker:  A = a gradient at x;  then, over and over:
                  sum A over all workers;      meanwhile  B = gradients at x
                  x' = x - lr * the mean of all in A
                  sum A + B over all workers;  meanwhile  A = gradients at x'
                  x = x - lr * the mean of all in A and B, as they were sent

A and B hold as many gradients as there is time for, and at least one. The step to x', along late gradients, is only
tried out: the optimiser forgets it, and x itself moves with half of its gradients fresh. All gradients count the same,
so who is faster contributes more. Their learning rates are averaged, too, so that all workers take the same step.

The authors also split the optimiser's state among the workers, which changes no result.
"""

from itertools import count

import numpy as np

from testbed.api import Activity, Algorithm, Node, NoHyper, Optimiser, Vector


class ACCO(Algorithm[NoHyper]):
    """A common step along all gradients that were computed while others travelled."""

    reference = "Nabli et al., ACCO: Accumulate while you Communicate, 2024, arXiv:2406.02613"
    family = "synchronous"
    status = "faithful"

    async def worker(self, node: Node) -> None:
        model, optimiser = node.initial_model(), node.optimiser()
        late = await self.gradients(node, model, None)  # A
        for version in count(1):
            summing = node.spawn(node.all_reduce(node.workers, f"late {version}", late))
            fresh = await self.gradients(node, model, summing)  # B
            trial = model.copy()
            step(optimiser.copy(), trial, await summing)
            summing = node.spawn(node.all_reduce(node.workers, f"all {version}", late + fresh))
            late = await self.gradients(node, trial, summing)
            step(optimiser, model, await summing)
            if node.rank == 0:  # all have the same model
                node.snapshot(model, version)

    async def gradients(self, node: Node, model: Vector, meanwhile: Activity[Vector] | None) -> Vector:
        """Return the sum of at least one gradient, and more until `meanwhile` is done.

        The sum of their learning rates and their number come last.
        """
        total = np.zeros(len(model) + 2, np.float32)
        while total[-1] == 0 or not (meanwhile is None or meanwhile.done):
            gradient = await node.gradient(model, raw=True)
            total += np.append(gradient.vector, np.array([node.lr, 1], np.float32))
        node.note("gradients", total[-1])
        return total


def step(optimiser: Optimiser, model: Vector, total: Vector) -> None:
    """Take a step along the mean of what `gradients` has summed."""
    lr, number = total[-2:]
    optimiser.step(model, total[:-2] / number, float(lr / number), raw=True)
