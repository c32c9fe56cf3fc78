"""Execution of a simulated node's algorithm across the scheduled outages of its host."""

import asyncio
from collections.abc import Callable, Sequence
from contextvars import copy_context
from functools import partial
from typing import Any, cast

from testbed.api import Algorithm
from testbed.engines.sim.loop import RESOLUTION
from testbed.engines.sim.pausing import Gate, PausableLoop
from testbed.engines.sim.transport import SimTransport
from testbed.node.lifecycle import accepts_restart, run_role
from testbed.node.node import NodeImpl
from testbed.node.tasks import get_task_error
from testbed.spec import note_names
from testbed.spec.run import PAUSE, SILENT, Failure

TransportFactory = Callable[..., SimTransport]
"""Factory that takes a node's name and its callbacks for messages, lost peers and restarted peers."""


class NodeSupervisor:
    """Supervisor of one node. `on_error` receives the exception of the algorithm, or None if it returns."""

    def __init__(
        self, node: NodeImpl, outages: Sequence[Failure], make_algorithm: Callable[[], Algorithm[Any]],
        make_transport: TransportFactory, on_error: Callable[[BaseException | None], None],
    ) -> None:  # fmt: skip
        self._outages, self._make_algorithm, self._make_transport = outages, make_algorithm, make_transport
        self._on_error, self._loop = on_error, cast(PausableLoop, asyncio.get_running_loop())
        self._gate = Gate() if any(failure.kind == PAUSE for failure in outages) else None
        self.main: asyncio.Task[None] | None = None
        self.is_up = True
        self._attach(node)

    def _attach(self, node: NodeImpl) -> None:
        self.node = node
        """The latest incarnation."""
        callbacks: list[Callable[..., None]] = [node.deliver, node.on_peer_lost, node.on_peer_restarted]
        if self._gate is not None:
            callbacks = [partial(self._pass_gate, self._gate, call) for call in callbacks]
        node.transport = self.transport = self._make_transport(node.name, *callbacks)
        node.enable_immediate_sends(self.transport.try_send)

    def _pass_gate(self, gate: Gate, callback: Callable[..., None], *args: Any) -> None:
        """Call back when the node is not paused. Before its first outage, do so at once, as for any other node."""
        if self._loop.time() + RESOLUTION < self._outages[0].time:
            gate.context.copy().run(self._call, callback, *args)
        else:
            self._loop.call_soon(self._call, callback, *args, context=gate.context)

    def _call(self, callback: Callable[..., None], *args: Any) -> None:
        if self.is_up:
            callback(*args)

    def start(self) -> None:
        """Start the algorithm and schedule the outages."""
        if self._outages and self._outages[0].time == 0:
            self._loop.call_soon(self._begin_outage, 0)
        else:
            self._start_role()
            self._schedule_outage(0)

    def stop(self) -> None:
        """Cancel the node's tasks, which then record their interrupted spans."""
        self.is_up = False
        if self.main is not None:
            self.main.remove_done_callback(self._on_main_done)
            self.main.cancel()
        self.node.stop()
        if self._gate is not None:
            self._loop.resume(self._gate)

    def _start_role(self) -> None:
        context = None if self._gate is None else self._gate.context.copy()
        self.main = self._loop.create_task(run_role(self._make_algorithm(), self.node), context=context)
        self.main.add_done_callback(self._on_main_done)

    def _on_main_done(self, task: asyncio.Task[None]) -> None:
        self._on_error(get_task_error(task))

    def _schedule_outage(self, index: int) -> None:
        if index < len(self._outages):
            self._loop.call_at(self._outages[index].time, self._begin_outage, index)

    def _begin_outage(self, index: int) -> None:
        failure = self._outages[index]
        if failure.kind == PAUSE:
            self._loop.pause(cast(Gate, self._gate))
            self.transport.pause()
        elif self.is_up:
            self.stop()
            self.transport.silence() if failure.kind == SILENT else self.transport.abort()
        if failure.duration is not None:
            self._loop.call_at(failure.end, self._end_outage, index)

    def _end_outage(self, index: int) -> None:
        self._schedule_outage(index + 1)
        if self._outages[index].kind == PAUSE:
            self._loop.resume(cast(Gate, self._gate))
            self.transport.resume()
            if self.is_up and self.main is None:
                self._start_role()
            return
        self.transport.abort()  # a host that was silent resets the connections that it no longer knows
        if not accepts_restart(self._make_algorithm(), self.node):
            self.node.log(note_names.NOT_RESTARTED, 1)
            return
        self._attach(self.node.restart())
        self.is_up = True
        (copy_context() if self._gate is None else self._gate.context).run(self.node.announce_restart)
        self._start_role()
