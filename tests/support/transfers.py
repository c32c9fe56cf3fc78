"""Two phases of model-sized transfers in a fixed pattern, without any computation."""

from dataclasses import dataclass
from typing import Literal

from testbed.api import Algorithm, Node


@dataclass(frozen=True)
class Hyper:
    """Hyperparameters of the probe."""

    pattern: Literal["server", "neighbour", "all-to-all"] = "server"
    """Traffic pattern: broadcast and gather, or two messages from each worker to its successor or to all peers."""


class Transfers(Algorithm[Hyper]):
    """Sends messages tagged `data`, and completes round 1 when all of them have arrived."""

    Hyper = Hyper
    roles = ("server",)

    async def server(self, node: Node) -> None:
        model = node.initial_model()
        if self.hyper.pattern == "server":
            await node.broadcast(node.workers, "data", model)
            await node.gather("data", node.workers)
        else:
            await node.gather("done", node.workers)
        node.snapshot(model, 1)

    async def worker(self, node: Node) -> None:
        model = node.initial_model()
        if self.hyper.pattern == "server":
            await node.recv("data", node.server)
            await node.send(node.server, "data", model)
            return
        peers = [*node.workers[node.rank + 1 :], *node.workers[: node.rank]]
        targets, sources = (peers[:1], peers[-1:]) if self.hyper.pattern == "neighbour" else (peers, peers)
        for phase in range(2):
            await node.broadcast(targets, "data", model, version=phase)
            await node.gather("data", sources, version=phase)
        await node.send(node.server, "done")
