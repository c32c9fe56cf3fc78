"""Node process that connects to its peers, runs the algorithm and writes the records.

The process communicates with its parent over two pipes. It reports its state as JSON lines (`listening`, `ready`,
`limit_reached`, `ended`, `failed`). The parent sends `connect`, the start time and, optionally, an early stop time.
"""

import asyncio
import gc
import json
import os
import signal
import traceback
from collections.abc import Callable, Sequence
from dataclasses import dataclass
from pathlib import Path

from testbed.compute.backend import ComputeBackend
from testbed.compute.shared_memory import Slot
from testbed.network.last_frame import SlowPaths
from testbed.node.node import NodeImpl
from testbed.node.placement import NodePlacement, Participants
from testbed.node.process.journal import Journal
from testbed.node.process.loop import NodeLoop
from testbed.node.process.private_clock import use_private_clock
from testbed.node.process.supervisor import NodeSupervisor
from testbed.node.tasks import format_task_error
from testbed.node.wire.incarnations import Incarnation
from testbed.node.wire.slow_peers import SlowPeers
from testbed.node.wire.tcp_info import TcpStats
from testbed.node.wire.tcp_transport import TcpTransport
from testbed.record.output import Origin, OutputLog, capture_output
from testbed.spec.run import RunSpec
from testbed.system.breakpoints import reject_breakpoints

LIMIT_REACHED = "limit_reached"
"""State reported when the run reaches its round or sample limit."""
RETURNED = "returned"
"""State reported when a worker's role returns in a run without a time limit."""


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
    loop_class: type[NodeLoop]
    records_dir: Path
    make_node: Callable[..., NodeImpl] = NodeImpl
    make_transport: Callable[..., TcpTransport] = TcpTransport
    closes_late: bool = False
    """Whether a node keeps its connections open after the end, until it is killed. Its peers' clocks may be behind."""
    slow_paths: SlowPaths | None = None
    """The paths on which the shapers release the last frame of a message too early, if there are any."""


def run_participant(context: RunContext, placement: NodePlacement, pipes: Pipes, setns: Callable[[], None]) -> None:
    """Run a node in a forked process. `setns` switches to its host's network namespace.

    Exits with `os._exit` so that the parent's cleanup code does not run in the child.
    """
    code = 1
    output = OutputLog(context.records_dir, placement.name, lambda: Origin(placement.name, 0.0))
    try:
        use_private_clock()
        capture_output(output)
        if context.run.algorithm.is_custom:
            output.open()  # before training, since this takes virtual time on an older kernel
        reject_breakpoints()
        setns()
        if context.run.algorithm.file:  # relative paths in a custom algorithm refer to the run directory
            os.chdir(context.records_dir.parent)
        gc.freeze()
        loop = context.loop_class()
        asyncio.set_event_loop(loop)
        loop.run_until_complete(_run_node(context, placement, pipes, output))
        code = 0
    except BaseException as error:  # report every error before exiting
        output.write_error(error)
        _report(pipes, placement, "failed", reason=format_task_error(error), trace=traceback.format_exc()[-3000:])
    finally:
        os._exit(code)


async def _run_node(context: RunContext, placement: NodePlacement, pipes: Pipes, output: OutputLog) -> None:
    loop = asyncio.get_running_loop()
    journal = Journal(context.records_dir, placement.name)
    transports: list[TcpTransport] = []

    def make_transport(node: NodeImpl, start_time: float) -> TcpTransport:
        def clock() -> float:
            return node.now() if node.start_time else 0.0  # connections are also opened before training

        incarnation = None
        if failures := context.run.failures:
            first_outage = min(failure.time for failure in failures)
            incarnation = Incarnation(start_time, clock, node.on_peer_restarted, first_outage)
        slow_peers = None
        if context.slow_paths is not None:
            hosts = {item.name: item.host for item in context.participants}
            slow_peers = SlowPeers(context.slow_paths, hosts, placement.host, clock)
        callbacks = node.deliver, node.on_peer_lost
        node.transport = transport = context.make_transport(
            node.name, context.addresses, context.run.tcp, *callbacks, incarnation, participants.wire_names, slow_peers
        )
        transports.append(transport)
        return transport

    try:
        participants = Participants(context.run, context.participants)
        node = context.make_node(context.run, placement, participants, context.make_backend(placement), journal)
        transport = make_transport(node, 0.0)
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
        output.locate = lambda: Origin(placement.name, node.now())
        supervisor = NodeSupervisor(context.run, placement, node, make_transport, pipes.from_parent)
        if context.run.horizon.open_end and placement.role == "worker":
            supervisor.on_return = lambda: _report(pipes, placement, RETURNED)
        await supervisor.run()
        totals: dict[str, TcpStats] = {}
        for peer, stats in (item for transport in transports for item in transport.get_stats().items()):
            totals[peer] = totals.get(peer, TcpStats()) + stats
        for peer, stats in totals.items():
            delta = stats - baseline.get(peer, TcpStats())
            journal.write("connections", node=placement.name, peer=peer, **delta.to_row())
        supervisor.node.submit_final_snapshot()
        output.flush()
        if context.closes_late:
            journal.close()
        _report(pipes, placement, "ended", time=node.now())
        while context.closes_late:
            signal.pause()
    finally:
        journal.close()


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
