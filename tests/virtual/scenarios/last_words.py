"""Scenario in which the server counts the messages of a worker until it learns that the worker has crashed."""

import numpy as np

from testbed.api import Algorithm, Node, NoHyper, PeerLostError


class LastWords(Algorithm[NoHyper]):
    roles = ("server",)

    async def worker(self, node: Node) -> None:
        for time in (0.1, 1.0):
            await node.sleep(time - node.now())
            await node.send(node.server, "word", np.zeros(250, np.float32))

    async def server(self, node: Node) -> None:
        count = 0
        try:
            while True:
                await node.recv("word", "w1")
                count += 1
        except PeerLostError:
            node.log("received", count)
