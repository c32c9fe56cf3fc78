"""Bidirectional transfer probe, in which data, requests and ACKs share queues.

In push mode, both nodes send messages back to back. In pull mode, each repeatedly requests the other's model, so that
requests queue behind bulk data.
"""

from dataclasses import dataclass
from typing import Annotated

from annotated_types import Ge

from testbed.api import Algorithm, Node


@dataclass(frozen=True)
class Hyper:
    """Hyperparameters of the probe."""

    messages: Annotated[int, Ge(1)] = 10
    """Number of models sent in each direction."""
    pull: bool = False
    """Whether to pull models instead of pushing them."""


class Bidirectional(Algorithm[Hyper]):
    """Simultaneous bulk transfers between `left` and `right`."""

    Hyper = Hyper
    roles = ("left", "right")

    async def left(self, node: Node) -> None:
        await self.exchange(node, node.members("right")[0])

    async def right(self, node: Node) -> None:
        await self.exchange(node, node.members("left")[0])

    async def exchange(self, node: Node, peer: str) -> None:
        """Exchange the same number of models in both directions with the peer."""
        model = node.initial_model()
        node.publish(model, 1)
        push_task = None if self.hyper.pull else node.spawn(self.push(node, peer))
        for index in range(self.hyper.messages):
            if self.hyper.pull:
                await node.pull(peer)
            else:
                await node.recv("bulk", peer)
            node.log("arrived", index, peer)
        if push_task is not None:
            await push_task

    async def push(self, node: Node, peer: str) -> None:
        model = node.initial_model()
        for index in range(self.hyper.messages):
            await node.send(peer, "bulk", model, version=index)

    async def worker(self, node: Node) -> None:
        """Do nothing: only `left` and `right` send."""
