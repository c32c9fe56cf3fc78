"""Background traffic on the simulated network: flows that share the ports, one at a time per sender."""

from __future__ import annotations

import asyncio
from collections.abc import Iterator

from testbed.engines.sim.flow_scheduler import Wires


class Background:
    """One sender. Transfers that are due while an earlier one is under way wait, and are sent together."""

    def __init__(self, wires: Wires, source: str, target: str, transfers: Iterator[tuple[float, int]]) -> None:
        self._wires, self._ends, self._transfers = wires, (source, target), transfers
        self._loop = asyncio.get_running_loop()
        self._waiting = 0
        self._sending = False
        self._next()

    def _next(self) -> None:
        time, size = next(self._transfers)
        self._loop.call_at(time, self._due, size)

    def _due(self, size: int) -> None:
        self._waiting += size
        self._next()
        if not self._sending:
            self._send()

    def _send(self) -> None:
        size, self._waiting = self._waiting, 0
        self._sending = size > 0
        if size:
            self._wires.start(self._wires.paths.path(*self._ends), size, self._send)
