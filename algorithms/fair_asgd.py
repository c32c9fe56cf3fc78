"""Fair ASGD: asynchronous SGD to which all workers contribute equally often.

Inspired by the abstract of Li, Li, Wang et al.: "Gradient Scheduling with Global Momentum for Non-IID Data Distributed
Asynchronous Training", 2019 (arXiv:1902.07848). The full text was not available, so the update rule is original.

    worker i:  pull x;  push its r-th gradient g
    server:    for r = 0, 1, 2, ...:  for each worker's r-th gradient, in arrival order:
                                      x = x - lr * g / N;  send x to that worker

Fast workers block until the others catch up, which avoids the bias of `asgd` towards their data. The server applies
the workload's momentum at every push. The paper's partial gradient averaging is not implemented.
"""

from dataclasses import replace
from itertools import count

from testbed.api import PLAIN_SGD, Algorithm, Node, NoHyper, Traits, send_model


class FairASGD(Algorithm[NoHyper]):
    """Asynchronous SGD with an equal number of updates from each worker."""

    roles = ("server",)
    reference = "original, based on the abstract of Li et al., 2019, arXiv:1902.07848"
    family = "asynchronous"
    status = "reconstructed"

    async def server(self, node: Node) -> None:
        model, optimiser, version = node.initial_model(), node.optimiser(), 0
        await send_model(node, node.workers, "model", model, version=version)
        for iteration in count():
            for _ in node.workers:
                update = await node.recv("gradient", version=iteration)  # later versions remain queued
                node.log("staleness", version - update.meta["model"], update.sender)
                optimiser.step(model, update.vector, node.lr / len(node.workers))
                version += 1
                node.snapshot(model, version, average={update.sender: model})  # the reply is that worker's model
                node.spawn(node.send(update.sender, "model", model, version=version))

    async def worker(self, node: Node) -> None:
        for iteration in count():
            reply = await node.recv("model", node.server)
            gradient = await node.gradient(reply.vector)
            await node.send(node.server, "gradient", gradient.vector, version=iteration, meta={"model": reply.version})

    def get_traits(self) -> Traits:
        return replace(PLAIN_SGD, has_stale_updates=True, supplies_average=True, needs_lr_agreement=False)
