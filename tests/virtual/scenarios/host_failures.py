"""Scenario in which w3 fails at 3 s while receiving 1 MB, and w4 at 6 s while sending 1 MB.

The latency to the hub is 10 ms for w1, 20 ms for w2, and 40 ms (at 5 Mbit/s) for w3 and w4. Workers record a note for
each stage that they pass.
"""

import numpy as np

from testbed.api import Algorithm, DeadlineExceededError, Node, NoHyper, PeerLostError, Vector

MEGABYTE = 250_000
"""Number of float32 values in 1 MB, which takes 1.6 s on the link of w3 or w4."""


def full(value: float, size: int = 5) -> Vector:
    return np.full(size, value, np.float32)


async def assert_peer_lost(peer: str, operation: object) -> None:
    try:
        await operation  # type: ignore[misc]
    except PeerLostError as error:
        assert error.peer == peer and peer in str(error), str(error)
        return
    raise AssertionError(f"expected PeerLostError for {peer}")


class HostFailures(Algorithm[NoHyper]):
    async def worker(self, node: Node) -> None:
        node.on_exchange(lambda: full(node.rank), lambda message: None)
        if node.rank < 3:  # w4 communicates only with w1
            others = [name for name in node.workers[:3] if name != node.name]
            await node.broadcast(others, "hello", full(1))
            await node.gather("hello", others)
        if node.rank in (0, 3):
            await node.send(node.workers[3 - node.rank], "hello", full(1))
            await node.recv("hello")
        await getattr(self, node.name)(node)

    async def sleep_until(self, node: Node, time: float) -> None:
        await node.sleep(time - node.now())

    async def w1(self, node: Node) -> None:
        await self.sleep_until(node, 2.5)
        await node.send("w3", "large", full(1, MEGABYTE), version=1)
        recv_task = node.spawn(node.recv("answer", "w3"))
        blocked = node.spawn(node.send("w3", "large", full(2, MEGABYTE), version=2))
        broadcast = node.spawn(node.broadcast(["w2", "w3"], "to both", full(3, MEGABYTE)))
        await assert_peer_lost("w3", recv_task)
        assert 3.05 <= node.now() < 3.06  # the reset takes 50 ms to arrive
        for send in (blocked, broadcast, node.send("w3", "ctrl"), node.send("w3", "vector", full(1))):
            await assert_peer_lost("w3", send)
        for operation in (node.recv("more", "w3"), node.pull("w3"), node.exchange("w3"), node.gather("more", ["w3"])):
            await assert_peer_lost("w3", operation)
        assert node.now() < 3.1
        assert (await node.recv("last message", "w3", version=1)).vector.tolist() == [7] * 5  # still queued
        assert (await node.recv("ack", "w2")).version == 3
        node.log("w3 died", 1)
        assert (await node.recv("last message", "w4", version=1)).vector.tolist() == [8] * 5
        await assert_peer_lost("w4", node.recv("large", "w4"))
        assert 6.05 <= node.now() < 6.14  # 50 ms away, behind a queue of up to 80 ms on w4's link
        await node.sleep(3)
        assert node.poll("large") is None  # the partial message is discarded
        node.log("w4 died", 1)
        await self.check_survivors(node)

    async def w2(self, node: Node) -> None:
        await self.sleep_until(node, 2)
        node.publish(full(2), 1)
        # This collective may time out instead of raising PeerLostError, because w2 waits for w1, which never joins.
        ring = node.spawn(node.reduce_scatter(["w1", "w2", "w3"], "ring", full(1), deadline=2))
        operations = [
            node.pull("w3", name="never", deadline=30), node.gather("never", ["w1", "w3"]), node.recv("never", "w3"),
            node.all_reduce(["w2", "w3"], "never", full(1)),
            node.pull("w3"), node.exchange("w3", deadline=30),
        ]  # fmt: skip
        for task in [node.spawn(operation) for operation in operations[:4]]:
            await assert_peer_lost("w3", task)
            assert 3.06 <= node.now() < 3.11  # 60 ms away, and a queue of up to 40 ms on w2's link
        for operation in operations[4:]:
            await assert_peer_lost("w3", operation)
        try:
            await ring
        except DeadlineExceededError:
            assert 4 <= node.now() < 4.001
        # A broadcast still reaches the surviving peer.
        vector = (await node.recv("to both", "w1")).vector
        assert vector.tolist() == [3] * MEGABYTE
        await node.send("w1", "ack", version=3)
        node.log("w3 died", 1)
        await self.sleep_until(node, 7)
        # w2 has no connection to w4, so it detects the failure only by contacting it.
        try:
            await node.recv("never", "w4", deadline=0.5)
        except DeadlineExceededError:
            await assert_peer_lost("w4", node.exchange("w4", deadline=5))
        assert 7.5 < node.now() < 7.7
        for operation in (
            node.recv("never", "w4"),
            node.send("w4", "x"),
            node.send("w4", "x", full(1)),
            node.pull("w4"),
        ):
            await assert_peer_lost("w4", operation)
        node.log("w4 died", 1)
        await self.check_survivors(node)

    async def check_survivors(self, node: Node) -> None:
        await self.sleep_until(node, 10)
        assert (await node.all_reduce(["w1", "w2"], "living", full(node.rank + 1))).tolist() == [3] * 5
        await node.exchange("w2" if node.rank == 0 else "w1")
        if node.rank == 0:
            assert (await node.pull("w2")).vector.tolist() == [2] * 5
        node.log("survivors", 1)

    async def w3(self, node: Node) -> None:
        await node.send("w1", "last message", full(7), version=1)
        await node.recv("large", "w1")
        node.log("unexpected message", 0)

    async def w4(self, node: Node) -> None:
        await self.sleep_until(node, 5)
        await node.send("w1", "last message", full(8), version=1)
        await self.sleep_until(node, 5.5)
        await node.send("w1", "large", full(9, MEGABYTE))
        await node.sleep(100)
