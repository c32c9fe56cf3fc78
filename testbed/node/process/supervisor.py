"""Execution of a node's algorithm in an emulated network, across the scheduled outages of its host.

The process outlives a crash: it resets its connections and discards the node, then creates a new one on recovery.
"""

import asyncio
import math
from collections.abc import Callable
from typing import Any

from testbed.api import PeerLostError
from testbed.node.algorithm_loader import make_algorithm
from testbed.node.lifecycle import accepts_restart, run_role
from testbed.node.node import NodeImpl
from testbed.node.placement import NodePlacement
from testbed.node.process.shutdown import ShutdownTimer
from testbed.node.tasks import get_fatal_error, get_task_error
from testbed.node.wire.tcp_transport import TcpTransport
from testbed.spec import note_names
from testbed.spec.engines import ENGINES
from testbed.spec.run import PAUSE, SILENT, Failure, RunSpec

SHUTDOWN_GRACE = 1e-3
"""Grace period in seconds. Nodes do not exit simultaneously, so peer loss is ignored this close to the time limit."""


def get_isolation_margin(run: RunSpec, failure: Failure) -> float:
    """Return the seconds that separate a silent host's network isolation from the closing or opening of its sockets.

    Different processes do these things, and no reset may escape. The parent's timers have a resolution of 1 ms.
    """
    return min(0.1 if ENGINES[run.engine].real_time else 2e-3, (failure.end - failure.time) / 3)


class NodeSupervisor:
    """Supervisor of one node. `make_transport` creates the transport of a node that starts at a given time."""

    def __init__(
        self, run: RunSpec, placement: NodePlacement, node: NodeImpl,
        make_transport: Callable[[NodeImpl, float], TcpTransport], control_fd: int,
    ) -> None:  # fmt: skip
        self.node = node
        """The latest incarnation."""
        self.on_return: Callable[[], None] = lambda: None
        """Called when the node's role returns, unless it leaves a task running."""
        self._run, self._make_transport = run, make_transport
        self._outages = run.get_outages(placement.host)
        self._algorithm = make_algorithm(run.algorithm)
        if placement.index == 0:
            node.snapshot(node.initial_model(), 0)
        self._loop = asyncio.get_running_loop()
        self._error: asyncio.Future[None] = self._loop.create_future()
        self._loop.set_exception_handler(lambda _, context: self._fail(get_fatal_error(context)))
        self._timer = ShutdownTimer(node.start_time, run.horizon.time, control_fd)
        self._main: asyncio.Task[None] | None = None
        self._is_up = True

    async def run(self) -> None:
        """Run the algorithm until the end of the run or an error.

        The node stays connected after the algorithm returns, or messages still in flight would be lost.
        """
        if not self._outages or self._outages[0].time > 0:
            self._start()
        for failure in self._outages:
            if await self._wait_until(failure.time):
                await (self._pause(failure) if failure.kind == PAUSE else self._crash(failure))
        await self._wait_until(math.inf)
        if self._is_up:
            self._fail(self.node.tasks.find_unawaited_error())
            self.node.record_stall()
        if self._error.done():
            self._error.result()
        await self._cancel()

    def _start(self) -> None:
        crashes = (item.time for item in self._outages if item.kind != PAUSE and item.time > self.node.now())
        node, end = self.node, next(crashes, math.inf)  # other nodes on this host may crash a moment earlier
        node.is_ending = lambda: min(self._timer.remaining, end - node.now()) < SHUTDOWN_GRACE
        self._main = self._loop.create_task(run_role(self._algorithm, self.node))
        self._main.add_done_callback(self._on_main_done)

    async def _pause(self, failure: Failure) -> None:
        self._timer.suspend_until(failure.end)
        if self._timer.remaining <= 0:  # messages that arrived meanwhile must not be processed
            self.node.transport.abort()
            await self._cancel()
        elif self._is_up and self._main is None:
            self._start()

    async def _crash(self, failure: Failure) -> None:
        if self._is_up:
            if failure.kind == SILENT:
                self._timer.suspend_until(failure.time + get_isolation_margin(self._run, failure))
            self._is_up = False
            self.node.is_ending = lambda: True
            self.node.transport.abort()
            await self._cancel()
        if not await self._wait_until(failure.end):
            return
        if not accepts_restart(self._algorithm, self.node):
            self.node.log(note_names.NOT_RESTARTED, 1)
            return
        self.node, self._algorithm = self.node.restart(), make_algorithm(self._run.algorithm)
        await self._make_transport(self.node, failure.end).listen()
        self._is_up = True
        self.node.announce_restart()
        self._start()

    async def _wait_until(self, when: float) -> bool:
        """Wait until `when`, and return False if the run ends first."""
        timeout = None if when == math.inf else when - self.node.now()
        if timeout is None or timeout > 0:
            ends: set[asyncio.Future[Any]] = {self._error, self._timer.expired}
            await asyncio.wait(ends, timeout=timeout, return_when=asyncio.FIRST_COMPLETED)
        return not self._error.done() and not self._timer.expired.done() and self._timer.remaining > 0

    async def _cancel(self) -> None:
        """Cancel the node's tasks, which then record their interrupted spans."""
        tasks = self.node.stop()
        if self._main is not None:
            self._main.remove_done_callback(self._on_main_done)
            self._main.cancel()
            tasks.append(self._main)
        if tasks:
            await asyncio.wait(tasks, timeout=SHUTDOWN_GRACE)

    def _on_main_done(self, task: asyncio.Task[None]) -> None:
        self._fail(get_task_error(task))
        if not self.node.tasks.has_spawned:
            self.on_return()

    def _fail(self, error: BaseException | None) -> None:
        is_shutdown = isinstance(error, PeerLostError) and self._timer.remaining < SHUTDOWN_GRACE
        if error is not None and not is_shutdown and not self._error.done():
            self._error.set_exception(error)
