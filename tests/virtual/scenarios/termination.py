"""Scenarios for uncaught exceptions and deadlocks, selected by the `case` hyperparameter."""

from dataclasses import dataclass

import numpy as np

from testbed.api import Algorithm, Message, Node, PeerLostError


@dataclass(frozen=True)
class Hyper:
    case: str = ""


class Termination(Algorithm[Hyper]):
    Hyper = Hyper

    async def worker(self, node: Node) -> None:
        await getattr(self, self.hyper.case)(node)

    async def drop_task(self, node: Node) -> None:
        """Fail in a task whose handle is discarded."""
        if node.rank == 1:
            node.spawn(node.recv("never", deadline=1))
        await node.sleep(1000)

    async def keep_task(self, node: Node) -> None:
        """Fail in a task whose handle is kept but never awaited."""
        if node.rank == 1:
            self.task = node.spawn(self.fail(node))
        await node.sleep(1000)

    async def fail(self, node: Node) -> None:
        await node.sleep(1)
        raise KeyError("injected")

    async def orphan_task(self, node: Node) -> None:
        """Fail in a task after the worker's coroutine has returned."""
        if node.rank == 1:
            node.spawn(self.fail(node))

    async def fail_callback(self, node: Node) -> None:
        """Fail in the responder's exchange callback."""

        def take(message: Message) -> None:
            raise ValueError(f"{node.name} failed in its callback")

        node.on_exchange(lambda: np.zeros(3, np.float32), take if node.rank == 1 else lambda message: None)
        if node.rank == 0:
            await node.exchange("w2")
        await node.sleep(1000)

    async def await_cancelled(self, node: Node) -> None:
        if node.rank == 1:
            activity = node.spawn(node.sleep(1000))
            activity.cancel()
            await activity
        await node.sleep(1000)

    async def break_deadlock(self, node: Node) -> None:
        """Enter a circular wait that is resolved by the failure of w3."""
        if node.rank == 0:
            await node.send("w3", "hello")
            try:
                await node.recv("never", "w3")
            except PeerLostError:
                node.log("freed", 1)
            await node.send("w2", "go")
        elif node.rank == 1:
            await node.recv("go", "w1")
            node.log("freed", 1)
        else:
            await node.recv("never", "w2")

    async def deadlock(self, node: Node) -> None:
        """Enter a permanent circular wait."""
        node.log("started", 1)
        await node.recv("never", node.workers[node.rank - 1])
        node.log("unexpected message", 0)
