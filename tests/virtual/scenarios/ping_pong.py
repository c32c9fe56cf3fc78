"""Scenario with 200 round trips of control messages between w1 and w2."""

from testbed.api import Algorithm, Node, NoHyper

NUM_PINGS = 200


class PingPong(Algorithm[NoHyper]):
    async def worker(self, node: Node) -> None:
        for _ in range(NUM_PINGS) if node.rank < 2 else ():
            if node.rank == 0:
                await node.send("w2", "ping")
            await node.recv("ping" if node.rank else "pong")
            if node.rank == 1:
                await node.send("w1", "pong")
