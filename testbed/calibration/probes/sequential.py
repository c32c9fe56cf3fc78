"""The server sends messages of several sizes to every worker, each after the one before it has arrived.

Workers with links of their own are measured in parallel. Each message's times are in the run's `messages`.
"""

from dataclasses import dataclass

import numpy as np

from testbed.api import Algorithm, Node


@dataclass(frozen=True)
class Hyper:
    """What the server sends."""

    sizes: tuple[int, ...] = (1448,)
    """bytes; 0 for a message without a vector."""
    messages: tuple[int, ...] = (10,)
    """of each size, to each worker."""
    pause: float = 1.0
    """seconds between two messages."""


class OneByOne(Algorithm[Hyper]):
    """Messages from `server` to each worker."""

    Hyper = Hyper
    roles = ("server",)

    async def server(self, node: Node) -> None:
        for sending in [node.spawn(self.send_to(worker, node)) for worker in node.workers]:
            await sending

    async def send_to(self, worker: str, node: Node) -> None:
        for size, messages in zip(self.hyper.sizes, self.hyper.messages, strict=True):
            vector = np.zeros(size // 4, np.float32) if size else None
            for _ in range(messages):
                await node.sleep(self.hyper.pause)
                await node.send(worker, "message", vector, version=size)
                await node.recv("arrived", worker)

    async def worker(self, node: Node) -> None:
        for _ in range(sum(self.hyper.messages)):
            await node.recv("message", node.server)
            await node.send(node.server, "arrived")
