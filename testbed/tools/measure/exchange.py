"""The emulated half of the final check: every worker sends a model to every other one, all at once."""

from dataclasses import dataclass, field

import numpy as np

from testbed.api import Algorithm, Node


@dataclass(frozen=True)
class Hyper:
    """Hyperparameters of the probe."""

    start: float = 1.0
    """Time of the exchange in seconds, by which all connections must be open."""
    excess: dict[str, float] = field(default_factory=dict)
    """The data that follows a message, as a multiple of it, by sender and receiver such as "w1 w2"."""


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
        senders = [node.spawn(self._send(node, peer)) for peer in peers]
        await node.gather("data", peers)
        await node.send(node.server, "done")
        for sender in senders:
            await sender

    async def _send(self, node: Node, peer: str) -> None:
        model = node.initial_model()
        await node.send(peer, "data", model)
        if length := round(len(model) * self.hyper.excess.get(f"{node.name} {peer}", 0)):
            await node.send(peer, "excess", np.resize(model, length))
