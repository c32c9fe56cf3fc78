"""Incast probe: concurrent flows from all workers, over heterogeneous paths, share the receiver's port."""

from dataclasses import dataclass
from typing import Annotated

from annotated_types import Ge

from testbed.api import Algorithm, Node


@dataclass(frozen=True)
class Hyper:
    """Hyperparameters of the probe."""

    messages: Annotated[int, Ge(1)] = 5
    """Number of models sent by each worker."""
    idle: str = ""
    """Worker co-located with the sink, if any. It does not send, since its traffic would bypass the network."""


class Incast(Algorithm[Hyper]):
    """Bulk transfers from all workers to `sink`."""

    Hyper = Hyper
    roles = ("sink",)

    async def sink(self, node: Node) -> None:
        senders = [name for name in node.workers if name != self.hyper.idle]
        for index in range(self.hyper.messages * len(senders)):
            message = await node.recv("bulk")
            node.log("arrived", index, message.sender)

    async def worker(self, node: Node) -> None:
        model = node.initial_model()
        if node.name != self.hyper.idle:
            for index in range(self.hyper.messages):
                await node.send(node.members("sink")[0], "bulk", model, version=index)
