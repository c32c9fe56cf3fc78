"""The emulated half of the final check: every worker sends a model to every other one, all at once."""

from dataclasses import dataclass

from testbed.api import Algorithm, Node


@dataclass(frozen=True)
class Hyper:
    """Hyperparameters of the probe."""

    start: float = 1.0
    """Time of the exchange in seconds, by which all connections must be open."""


class Exchange(Algorithm[Hyper]):
    """Sends messages tagged `data`, and completes round 1 when all of them have arrived."""

    Hyper = Hyper
    roles = ("server",)

    async def server(self, node: Node) -> None:
        await node.gather("done", node.workers)
        node.snapshot(node.initial_model(), 1)

    async def worker(self, node: Node) -> None:
        model = node.initial_model()
        peers = [worker for worker in node.workers if worker != node.name]
        # iperf3 does not time its handshakes either. Only a vector opens the connection that vectors use.
        await node.broadcast(peers, "open", model[:0])
        await node.gather("open", peers)
        await node.sleep(max(0.0, self.hyper.start - node.now()))
        await node.broadcast(peers, "data", model)
        await node.gather("data", peers)
        await node.send(node.server, "done")
