"""Simulated background traffic."""

import asyncio
from collections.abc import Iterator

from testbed.engines.sim.protocols import NetworkModel


class BackgroundSender:
    """A sender that writes each transfer to one connection when it becomes due."""

    def __init__(self, network: NetworkModel, source: str, target: str, transfers: Iterator[tuple[float, int]]) -> None:
        self._write, self._transfers = network.open_background(source, target), transfers
        self._loop = asyncio.get_running_loop()
        self._schedule_next()

    def _schedule_next(self) -> None:
        time, size = next(self._transfers)
        self._loop.call_at(time, self._enqueue, size)

    def _enqueue(self, size: int) -> None:
        self._schedule_next()
        self._write(size)
