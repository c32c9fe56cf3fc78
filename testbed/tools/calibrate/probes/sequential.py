"""Stop-and-wait probe: the server sends messages of several sizes to each worker, one at a time.

Workers are measured in parallel and should have separate links. Timings are recorded in the `messages` table.
"""

from dataclasses import dataclass

import numpy as np

from testbed.api import Algorithm, Node


@dataclass(frozen=True)
class Hyper:
    """Hyperparameters of the probe."""

    sizes: tuple[int, ...] = (1448,)
    """Message sizes in bytes; 0 sends no vector."""
    messages: tuple[int, ...] = (10,)
    """Number of messages per worker for each size."""
    pause: float = 1.0
    """Idle time between messages, in seconds."""


class StopAndWait(Algorithm[Hyper]):
    """Sequential transfers from the server to each worker."""

    Hyper = Hyper
    roles = ("server",)

    async def server(self, node: Node) -> None:
        for task in [node.spawn(self.send_to(worker, node)) for worker in node.workers]:
            await task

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
