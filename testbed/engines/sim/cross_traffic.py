"""Simulated background traffic, with at most one active flow per sender."""

from __future__ import annotations

import asyncio
from collections.abc import Iterator

from testbed.engines.sim.flow_scheduler import FlowScheduler


class BackgroundSender:
    """A background sender. Transfers that become due during an active flow are coalesced into the next one."""

    def __init__(
        self, scheduler: FlowScheduler, source: str, target: str, transfers: Iterator[tuple[float, int]]
    ) -> None:
        self._scheduler, self._endpoints, self._transfers = scheduler, (source, target), transfers
        self._loop = asyncio.get_running_loop()
        self._backlog = 0
        self._sending = False
        self._schedule_next()

    def _schedule_next(self) -> None:
        time, size = next(self._transfers)
        self._loop.call_at(time, self._enqueue, size)

    def _enqueue(self, size: int) -> None:
        self._backlog += size
        self._schedule_next()
        if not self._sending:
            self._send()

    def _send(self) -> None:
        size, self._backlog = self._backlog, 0
        self._sending = size > 0
        if size:
            self._scheduler.start(self._scheduler.paths.get_path(*self._endpoints), size, self._send)
