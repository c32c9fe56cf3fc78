"""Baseline that trains locally without communication.

    worker i:  x_i <- x_i - lr * (gradient of its next mini-batch at x_i)

If this baseline reaches the target, the task is too easy to compare communication methods. It is evaluated like a
decentralised method, so its consensus model corresponds to one-shot averaging at zero communication cost (Zinkevich,
Weimer, Li, Smola: "Parallelized Stochastic Gradient Descent", NIPS 2010).
"""

from dataclasses import replace
from itertools import count

from testbed.api import PLAIN_SGD, Algorithm, Node, NoHyper, Traits


class Local(Algorithm[NoHyper]):
    """Baseline: independent local training with no communication."""

    reference = "Zinkevich et al., Parallelized Stochastic Gradient Descent, 2010"
    family = "control"
    status = "faithful"
    fault_tolerance = "full"

    async def worker(self, node: Node) -> None:
        model = node.initial_model()
        for step in count(1):
            model = await node.train(model, steps=1, reset=False)
            node.snapshot(model, step)

    def get_traits(self) -> Traits:
        return replace(PLAIN_SGD, scored_model="replicas", needs_lr_agreement=False, is_control=True)
