"""Asynchronous SGD with a parameter server.

Dean, Corrado, Monga, Chen, Devin, Mao, Ranzato, Senior, Tucker, Yang, Le, Ng: "Large Scale Distributed Deep
Networks", NeurIPS 2012 (Downpour SGD), without local steps: a worker pushes every gradient and receives the current
model in reply.

    worker i:  pull W_v;  g = grad of the mean loss of its next mini-batch at W_v;  push (g, v)
    server:    on (g, v):  W <- W - lr * g;  the staleness of g is the number of versions since v

Each gradient is scaled by lr / N, so without momentum N pushes match the step size of one SSGD round. `step: whole`
uses the full learning rate, as in the paper. The server applies the workload's momentum at every push.
"""

from dataclasses import dataclass, replace
from typing import Literal

from testbed.api import PLAIN_SGD, Algorithm, Node, Traits, serve_model


@dataclass(frozen=True)
class Hyper:
    """Hyperparameters of ASGD."""

    step: Literal["shared", "whole"] = "shared"
    """Step size per gradient: lr / N (`shared`) or lr (`whole`)."""


class ASGD(Algorithm[Hyper]):
    """Asynchronous SGD with a parameter server."""

    Hyper = Hyper
    roles = ("server",)
    reference = "Dean et al., Large Scale Distributed Deep Networks, 2012"
    family = "asynchronous"
    status = "faithful"
    published = ("step",)
    search_space = {"step": ("shared", "whole")}
    fault_tolerance = "full"

    async def server(self, node: Node) -> None:
        model, optimiser, version = node.initial_model(), node.optimiser(), 0
        lr_scale = 1 / len(node.workers) if self.hyper.step == "shared" else 1.0
        await serve_model(node, "model", lambda: (model, version))
        while True:
            update = await node.recv("gradient")
            node.log("staleness", version - update.version, update.sender)
            optimiser.step(model, update.vector, lr_scale * node.lr)  # W <- W - lr * g
            version += 1
            node.snapshot(model, version, average={update.sender: model})  # the reply is that worker's model
            node.post(update.sender, "model", model, version=version)

    async def worker(self, node: Node) -> None:
        while True:
            message = await node.recv("model", node.server)
            gradient = await node.gradient(message.vector)
            await node.send(node.server, "gradient", gradient.vector, version=message.version)

    def get_traits(self) -> Traits:
        return replace(PLAIN_SGD, has_stale_updates=True, supplies_average=True, needs_lr_agreement=False)
