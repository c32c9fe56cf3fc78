"""Scenario in which w1 sends 2 MB to w2 every 10 s, each followed by a control message."""

from dataclasses import dataclass

import numpy as np

from testbed.api import Algorithm, Node

SIZE = 500_000
"""Number of float32 values per transfer."""


@dataclass(frozen=True)
class Hyper:
    count: int = 5


class PeriodicBulk(Algorithm[Hyper]):
    Hyper = Hyper

    async def worker(self, node: Node) -> None:
        for index in range(1, self.hyper.count + 1):
            if node.rank == 0:
                await node.sleep(10.0 * index - node.now())
                await node.send("w2", "bulk", np.zeros(SIZE, np.float32), version=index)
                # A test interrupts the last transfer, which must leave the queue before its control message.
                await node.sleep(10.0 * index + (5 if index < self.hyper.count else 9) - node.now())
                await node.send("w2", "ctrl", version=index)
            elif node.rank == 1:
                await node.recv("bulk")
                await node.recv("ctrl")
