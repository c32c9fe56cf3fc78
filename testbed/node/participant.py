"""The process of one node: set up, connect, start with the others, run to the horizon, write records.

It talks to the process that forked it over two pipes: lines of JSON go up (`listening`, `ready`, `enough`, `ended`,
`failed`), single lines come down (`connect`, then the start time, then an earlier end if there is one).
"""

from __future__ import annotations

import asyncio
import gc
import json
import math
import os
import traceback
from collections.abc import Callable, Sequence
from dataclasses import asdict, dataclass
from pathlib import Path
from typing import Any

from testbed.api import PeerLost
from testbed.compute.backend import Computer
from testbed.compute.shared_memory import Slot
from testbed.node.algorithm_loader import make_algorithm
from testbed.node.journal import Journal
from testbed.node.loop import ExactLoop
from testbed.node.node import RunningNode
from testbed.node.placement import Participants, Place
from testbed.node.shutdown import RunEnd
from testbed.node.tasks import final_error, reason, unhandled_error
from testbed.node.tcp_info import Sent
from testbed.node.tcp_transport import Transport
from testbed.spec.run import RunSpec

ENOUGH = "enough"
"""What a participant reports when the run has had its last round, or its last sample."""
LAST_MOMENT = 1e-3
"""seconds before the horizon in which losing a peer is no failure: all end there, one by one."""


@dataclass(frozen=True)
class Pipes:
    """Descriptors to and from the forking process."""

    up: int
    down: int


@dataclass(frozen=True)
class RunContext:
    """What all participants of a run share."""

    run: RunSpec
    participants: Sequence[Place]
    addresses: dict[str, tuple[str, int]]
    """IPv4 address and port by node."""
    slots: list[Slot]
    computer: Callable[[Place], Computer]
    """Creates what a participant computes with, in the participant's own process."""
    loop: type[ExactLoop]
    records: Path


def live(context: RunContext, place: Place, pipes: Pipes, enter: Callable[[], None]) -> None:
    """Run one participant and end this process; `enter` moves it into its host's network.

    Never returns, since nothing of the forked parent may run twice.
    """
    code = 1
    try:
        enter()
        gc.freeze()
        loop = context.loop()
        asyncio.set_event_loop(loop)
        loop.run_until_complete(_live(context, place, pipes))
        code = 0
    except BaseException as error:  # this process ends here, so any error must be reported
        _report(pipes, place, "failed", reason=reason(error), trace=traceback.format_exc()[-3000:])
    finally:
        os._exit(code)


async def _live(context: RunContext, place: Place, pipes: Pipes) -> None:
    loop = asyncio.get_running_loop()
    journal = Journal(context.records, place.name)
    try:
        everybody = Participants(context.run, context.participants)
        node = RunningNode(context.run, place, everybody, context.computer(place), journal)
        transport = Transport(place.name, context.addresses, context.run.tcp, node.deliver, node.lose)
        node.carrier = transport
        await transport.listen()
        _report(pipes, place, "listening")
        await _read_line(pipes.down)
        for peer in everybody.first_peers(place):
            await transport.connect(peer)
        _report(pipes, place, "ready")
        node.start = float(await _read_line(pipes.down))
        node.on_end = lambda: _report(pipes, place, ENOUGH)
        before = transport.sent()
        await asyncio.sleep(node.start - loop.time())
        await _run_to_horizon(context.run, place, node, pipes.down)
        for peer, sent in transport.sent().items():
            journal.write("connections", node=place.name, peer=peer, **asdict(sent - before.get(peer, Sent())))
        node.submit_final_snapshot()
        _report(pipes, place, "ended", time=node.now())
    finally:
        journal.close()


async def _run_to_horizon(run: RunSpec, place: Place, node: RunningNode, control: int) -> None:
    """Run the algorithm until it returns, its time is over, or its process is to die.

    An end before the horizon arrives on the descriptor `control`, if the run may have one.
    """
    algorithm = make_algorithm(run.algorithm)
    if place.number == 0:
        node.snapshot(node.initial_model(), 0)
    loop = asyncio.get_running_loop()
    failed: asyncio.Future[None] = loop.create_future()

    def on_error(_: asyncio.AbstractEventLoop, context: dict[str, Any]) -> None:
        if (error := unhandled_error(context)) is not None and not failed.done():
            failed.set_exception(error)

    loop.set_exception_handler(on_error)
    death = min((failure.time for failure in run.failures if failure.host == place.host), default=math.inf)
    end = RunEnd(node.start, run.horizon.time, death, control if run.ends_early else None)
    main = loop.create_task(getattr(algorithm, place.role)(node))
    await asyncio.wait({main, failed, end.reached}, return_when=asyncio.FIRST_COMPLETED)
    if main.done():
        _raise_unless_late(final_error(main), end.remaining)
    # An algorithm that has returned stays connected, or its last messages would be lost with its connections.
    await asyncio.wait({failed, end.reached}, return_when=asyncio.FIRST_COMPLETED)
    if not failed.done() and not end.dies:
        on_error(loop, {"exception": node.activities.unawaited_error()})
    if failed.done():
        _raise_unless_late(failed.exception(), end.remaining)
    if end.dies:
        node.carrier.die()
    main.cancel()  # so that the wait that is cut short is recorded
    await asyncio.wait({main, *node.activities.cancel()}, timeout=LAST_MOMENT)


def _raise_unless_late(error: BaseException | None, left: float) -> None:
    if error is not None and not (isinstance(error, PeerLost) and left < LAST_MOMENT):
        raise error


def _report(pipes: Pipes, place: Place, state: str, **more: object) -> None:
    os.write(pipes.up, json.dumps({"node": place.name, "state": state, **more}).encode() + b"\n")


async def _read_line(descriptor: int) -> str:
    """Read a line from the forking process, without blocking the loop that accepts connections."""
    loop = asyncio.get_running_loop()
    readable: asyncio.Future[None] = loop.create_future()
    loop.add_reader(descriptor, readable.set_result, None)
    await readable
    loop.remove_reader(descriptor)
    return os.read(descriptor, 4096).decode().strip()
