"""Node process that connects to its peers, runs the algorithm and writes the records.

The process communicates with its parent over two pipes. It reports its state as JSON lines (`listening`, `ready`,
`limit_reached`, `ended`, `failed`). The parent sends `connect`, the start time and, optionally, an early stop time.
"""

from __future__ import annotations

import asyncio
import gc
import json
import math
import os
import traceback
from collections.abc import Callable, Sequence
from dataclasses import dataclass
from pathlib import Path
from typing import Any

from testbed.api import PeerLostError
from testbed.compute.backend import ComputeBackend
from testbed.compute.shared_memory import Slot
from testbed.node.algorithm_loader import make_algorithm
from testbed.node.journal import Journal
from testbed.node.loop import HighResLoop
from testbed.node.node import NodeImpl
from testbed.node.placement import NodePlacement, Participants
from testbed.node.shutdown import ShutdownTimer
from testbed.node.tasks import format_task_error, get_fatal_error, get_task_error
from testbed.node.tcp_info import TcpStats
from testbed.node.tcp_transport import TcpTransport
from testbed.spec.run import RunSpec

LIMIT_REACHED = "limit_reached"
"""State reported when the run reaches its round or sample limit."""
SHUTDOWN_GRACE = 1e-3
"""Grace period in seconds. Nodes do not exit simultaneously, so peer loss is ignored this close to the time limit."""


@dataclass(frozen=True)
class Pipes:
    """File descriptors of the pipes to and from the parent process."""

    to_parent: int
    from_parent: int


@dataclass(frozen=True)
class RunContext:
    """State shared by all nodes of a run."""

    run: RunSpec
    participants: Sequence[NodePlacement]
    addresses: dict[str, tuple[str, int]]
    """IPv4 address and port by node."""
    slots: list[Slot]
    make_backend: Callable[[NodePlacement], ComputeBackend]
    """Factory for a node's compute backend, called in the node's process."""
    loop_class: type[HighResLoop]
    records_dir: Path


def run_participant(context: RunContext, placement: NodePlacement, pipes: Pipes, setns: Callable[[], None]) -> None:
    """Run a node in a forked process. `setns` switches to its host's network namespace.

    Exits with `os._exit` so that the parent's cleanup code does not run in the child.
    """
    code = 1
    try:
        setns()
        if context.run.algorithm.file:  # relative paths in a custom algorithm refer to the run directory
            os.chdir(context.records_dir.parent)
        gc.freeze()
        loop = context.loop_class()
        asyncio.set_event_loop(loop)
        loop.run_until_complete(_run_node(context, placement, pipes))
        code = 0
    except BaseException as error:  # report every error before exiting
        _report(pipes, placement, "failed", reason=format_task_error(error), trace=traceback.format_exc()[-3000:])
    finally:
        os._exit(code)


async def _run_node(context: RunContext, placement: NodePlacement, pipes: Pipes) -> None:
    loop = asyncio.get_running_loop()
    journal = Journal(context.records_dir, placement.name)
    try:
        participants = Participants(context.run, context.participants)
        node = NodeImpl(context.run, placement, participants, context.make_backend(placement), journal)
        transport = TcpTransport(placement.name, context.addresses, context.run.tcp, node.deliver, node.on_peer_lost)
        node.transport = transport
        await transport.listen()
        _report(pipes, placement, "listening")
        await _read_line(pipes.from_parent)
        for peer in participants.get_initial_peers(placement):
            await transport.connect(peer)
        _report(pipes, placement, "ready")
        node.start_time = float(await _read_line(pipes.from_parent))
        node.on_end = lambda: _report(pipes, placement, LIMIT_REACHED)
        baseline = transport.get_stats()
        await asyncio.sleep(node.start_time - loop.time())
        await _run_algorithm(context.run, placement, node, pipes.from_parent)
        for peer, stats in transport.get_stats().items():
            delta = stats - baseline.get(peer, TcpStats())
            journal.write("connections", node=placement.name, peer=peer, **delta.to_row())
        node.submit_final_snapshot()
        _report(pipes, placement, "ended", time=node.now())
    finally:
        journal.close()


async def _run_algorithm(run: RunSpec, placement: NodePlacement, node: NodeImpl, control_fd: int) -> None:
    """Run the algorithm until the time limit, an error or a scheduled host failure.

    If the run can stop early, the stop time is read from `control_fd`.
    """
    algorithm = make_algorithm(run.algorithm)
    if placement.index == 0:
        node.snapshot(node.initial_model(), 0)
    loop = asyncio.get_running_loop()
    error_future: asyncio.Future[None] = loop.create_future()

    def on_error(_: asyncio.AbstractEventLoop, context: dict[str, Any]) -> None:
        if (error := get_fatal_error(context)) is not None and not error_future.done():
            error_future.set_exception(error)

    loop.set_exception_handler(on_error)
    crash_time = min((failure.time for failure in run.failures if failure.host == placement.host), default=math.inf)
    timer = ShutdownTimer(node.start_time, run.horizon.time, crash_time, control_fd if run.can_stop_early else None)
    main = loop.create_task(getattr(algorithm, placement.role)(node))
    await asyncio.wait({main, error_future, timer.expired}, return_when=asyncio.FIRST_COMPLETED)
    if main.done():
        _check_error(get_task_error(main), timer.remaining)
    # Stay connected after the algorithm returns, or messages still in flight would be lost.
    await asyncio.wait({error_future, timer.expired}, return_when=asyncio.FIRST_COMPLETED)
    if not error_future.done() and not timer.is_crash:
        on_error(loop, {"exception": node.tasks.find_unawaited_error()})
    if error_future.done():
        _check_error(error_future.exception(), timer.remaining)
    if timer.is_crash:
        node.transport.abort()
    main.cancel()  # records the interrupted span
    await asyncio.wait({main, *node.tasks.cancel()}, timeout=SHUTDOWN_GRACE)


def _check_error(error: BaseException | None, remaining: float) -> None:
    if error is not None and not (isinstance(error, PeerLostError) and remaining < SHUTDOWN_GRACE):
        raise error


def _report(pipes: Pipes, placement: NodePlacement, state: str, **fields: object) -> None:
    os.write(pipes.to_parent, json.dumps({"node": placement.name, "state": state, **fields}).encode() + b"\n")


async def _read_line(fd: int) -> str:
    """Read a line from the parent without blocking the event loop."""
    loop = asyncio.get_running_loop()
    readable: asyncio.Future[None] = loop.create_future()
    loop.add_reader(fd, readable.set_result, None)
    await readable
    loop.remove_reader(fd)
    return os.read(fd, 4096).decode().strip()
