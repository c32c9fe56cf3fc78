"""Scenario in which each worker warms up its connection to the server, and then sends one message at a time."""

import asyncio

import numpy as np

from testbed.api import Algorithm, Node, NoHyper

WARM_UP_SIZES = (1_500_000, 1_500_000)
SIZES = (1000, 1404, 1420, 2700, 14_000, 14_500, 50_000, 200_000, 1_000_000)


class LoneMessages(Algorithm[NoHyper]):
    roles = ("server",)

    async def worker(self, node: Node) -> None:
        for tag, sizes in (("warm", WARM_UP_SIZES), ("lone", SIZES)):
            for size in sizes:
                await node.send(node.server, tag, np.zeros(size // 4, np.float32))
                await node.recv("done")
                await node.sleep(1)

    async def server(self, node: Node) -> None:
        async def answer(tag: str) -> None:
            while True:
                message = await node.recv(tag)
                await node.send(message.sender, "done")

        await asyncio.gather(answer("warm"), answer("lone"))
