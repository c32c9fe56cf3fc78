"""Local training without communication: the control of an experiment.

    worker i:  x_i <- x_i - lr * (gradient of its next mini-batch at x_i)

If this reaches the target, the task does not need a network and cannot rank communication methods. It is scored like a
decentralised method. Its consensus model is one-shot averaging (Zinkevich, Weimer, Li, Smola: "Parallelized Stochastic
Gradient Descent", NIPS 2010) with no cost for the average.
"""

from itertools import count

from testbed.api import Algorithm, Node, NoHyper


class Local(Algorithm[NoHyper]):
    """Control: every worker trains on its own data and sends nothing."""

    reference = "Zinkevich et al., Parallelized Stochastic Gradient Descent, 2010"
    family = "control"
    status = "faithful"

    async def worker(self, node: Node) -> None:
        model = node.initial_model()
        for step in count(1):
            model = await node.train(model, steps=1, reset=False)
            node.snapshot(model, step)
