"""In the guest: start programs on their hosts, follow them to their end, and report what they write.

Lines come in the order in which they were written, with their virtual time, so two runs report the same.
"""

from __future__ import annotations

import json
import math
import os
import selectors
import time
from collections import deque
from collections.abc import Callable, Iterator
from contextlib import suppress
from dataclasses import dataclass, field
from functools import partial
from heapq import merge
from itertools import accumulate
from operator import itemgetter
from pathlib import Path
from typing import Any

from testbed.emulation.build import build, widen_tcp_memory
from testbed.emulation.fidelity import DEFAULT_SETTINGS, ProbeSettings, measure
from testbed.emulation.probe import listed
from testbed.emulation.shaping import shape
from testbed.engines.emulated.port_monitor import PortRecorder, sample_times
from testbed.engines.emulated.resource_guard import guard_resources
from testbed.engines.emulated.status import say
from testbed.engines.host.pidfd import pidfd_open
from testbed.engines.programs.host_setup import PRIORITY, furnish, own_clock, prioritise
from testbed.engines.programs.launch_env import METRIC, Program
from testbed.engines.programs.launcher import start, training_steps
from testbed.network.plan import Plan
from testbed.node.journal import Journal
from testbed.spec.run import RunSpec
from testbed.spec.serialisation import from_plain

LONGEST_LINE = 1 << 16
"""bytes; a longer line is reported in parts."""
MOST_OUTPUT = 10_000_000
"""bytes that a program may write in all; of what comes after that, only metrics count."""
TOO_MUCH = b"(more than 10 MB: the rest is left out; let the program write to a file)"


def carry_out(order: dict[str, Any], results: Path, probes: ProbeSettings = DEFAULT_SETTINGS) -> None:
    """Carry out an order of `testbed.engines.programs.supervisor`. The folder `results` takes records, if any are kept."""
    run, plan = from_plain(RunSpec, order["run"]), from_plain(Plan, order["plan"])
    if own_clock():
        widen_tcp_memory()
    net = build(plan)
    shape(net, plan)
    if order["recorded"]:
        say("probing")
        fidelity, faults = measure(net, plan, run.fidelity, run.seed, lambda: say("probing"), probes)
        (results / "fidelity.json").write_text(json.dumps(fidelity, indent=1) + "\n")
        if faults and not order["keep_going"]:
            say("failed", reason=f"the network does not match the file: {listed(faults)}")
            return
    os.chdir(order["folder"])
    furnish(net, plan, run.network.workers, order["image"])
    prioritise(PRIORITY + 1)
    record = results / "fidelity.json" if order["recorded"] else None
    with guard_resources(net, record, in_guest=own_clock(), keep_going=order["keep_going"]) as sample:
        start = time.monotonic()
        journal = Journal(results / "records", "network")
        ports = PortRecorder(net, plan, journal, lambda: time.monotonic() - start)
        session = _Session(from_plain(list[Program], order["programs"]))
        running = session.follow(start, _Schedule(run, ports, order["recorded"], sample), run.horizon.time)
        ports.read(min(time.monotonic() - start, run.horizon.time))
    if order["recorded"]:
        for host, begin, end in training_steps():
            span = {"start": begin - start, "end": end - start, "peer": "", "bytes": 0}
            journal.write("spans", node=host, phase="compute", **span)
        journal.close()
    say("over", time=time.monotonic() - start, running=running, sent=ports.sent_bytes)


def _resource_sample_times() -> Iterator[float]:
    """Yield every second at first, then growing intervals, so that programs can sleep for days at little cost."""
    due = 1.0
    while True:
        yield due
        due += max(1.0, due / 100)


class _Schedule:
    """What happens to the network: link changes, resource samples, and port readings if these are `recorded`."""

    def __init__(self, run: RunSpec, ports: PortRecorder, recorded: bool, sample: Callable[[], None]) -> None:
        changes = ((change.time, partial(ports.change, change.link)) for change in run.changes)
        readings = ((due, partial(self._read, ports, due)) for due in sample_times(run.horizon) if recorded)
        samples = ((due, sample) for due in _resource_sample_times())
        self._left: Iterator[tuple[float, Callable[[], object]]] = merge(changes, readings, samples, key=itemgetter(0))
        self._next = next(self._left, None)

    @staticmethod
    def _read(ports: PortRecorder, due: float) -> None:
        ports.read(due)
        say("progress", time=due, sent=ports.sent_bytes)

    def due(self) -> float:
        """Return when something happens next, in seconds since the start."""
        return self._next[0] if self._next else math.inf

    def act(self) -> None:
        """Let it happen."""
        if self._next:
            self._next[1]()
        self._next = next(self._left, None)


class _Session:
    """All programs: those that are still to start, and the processes of the others."""

    def __init__(self, programs: list[Program]) -> None:
        starts = accumulate(program.after for program in programs)
        self._waiting = deque(zip(starts, programs, strict=True))
        self._awaited: list[_Process] = []
        """Processes whose end ends the session; services are none of them."""
        self._selector = selectors.PollSelector()

    def follow(self, start: float, schedule: _Schedule, limit: float) -> list[str]:
        """Start all programs and report what they write, until all have ended or `limit` seconds have passed.

        `start` is on the monotonic clock. Return the names of processes that still run.
        """
        while (running := self._running()) and (now := time.monotonic() - start) < limit:
            while schedule.due() <= now:
                schedule.act()
            while self._waiting and self._waiting[0][0] <= now:
                self._start(self._waiting.popleft()[1])
            next_start = self._waiting[0][0] if self._waiting else math.inf
            for key, _ in self._selector.select(max(0.0, min(limit, schedule.due(), next_start) - now)):
                for report in key.data.read():
                    say(report.pop("state"), time=time.monotonic() - start, **report)
                if key.data.closed:
                    self._selector.unregister(key.fd)
        return running

    def _running(self) -> list[str]:
        waiting = [process.name for _, program in self._waiting for process in program.processes if not program.service]
        return [process.name for process in self._awaited if process.code is None] + waiting

    def _start(self, program: Program) -> None:
        processes = [_Process(*started) for started in start(program.processes)]
        self._awaited += [] if program.service else processes
        for process in processes:
            for source in process.sources:
                self._selector.register(source.descriptor, selectors.EVENT_READ, source)


class _Process:
    """A process of the user's, followed by its output and its end."""

    code: int | None = None
    """How it ended; None while it runs, and negative for a signal."""

    def __init__(self, name: str, pid: int, output: int, errors: int) -> None:
        """`output` and `errors` are the ends to read from."""
        self.name, self.pid = name, pid
        texts = [_Text(name, output, False), _Text(name, errors, True)]
        self.sources: list[_Text | _End] = [*texts, _End(self, texts)]

    def end(self) -> int:
        """Return the exit code of the process, which has ended."""
        _, status = os.waitpid(self.pid, 0)
        self.code = os.waitstatus_to_exitcode(status)
        return self.code


@dataclass
class _Text:
    """One of the two streams that a program writes to."""

    name: str
    descriptor: int
    error: bool
    closed: bool = False
    _rest: bytes = b""
    _written: int = 0

    def __post_init__(self) -> None:
        os.set_blocking(self.descriptor, False)

    def read(self) -> Iterator[dict[str, Any]]:
        """Yield a report of the lines that have come in."""
        data = os.read(self.descriptor, LONGEST_LINE)
        self.closed = not data
        before, self._written = self._written, self._written + len(data)
        whole, end, self._rest = (self._rest + data).rpartition(b"\n")
        if self._rest and (self.closed or len(self._rest) >= LONGEST_LINE):
            whole, end, self._rest = whole + end + self._rest, b"\n", b""
        if before > MOST_OUTPUT:
            whole = b"\n".join(line for line in whole.split(b"\n") if line.startswith(METRIC.encode()))
            end = b"\n" if whole else b""
        elif self._written > MOST_OUTPUT:
            whole, end = whole + end + TOO_MUCH, b"\n"
        if end:
            text = whole.decode(errors="replace")
            yield {"state": "written", "name": self.name, "error": self.error, "text": text}

    def drain(self) -> Iterator[dict[str, Any]]:
        """Yield reports for what is there by now. Processes that still run in the background may write more."""
        with suppress(BlockingIOError):
            while not self.closed:
                yield from self.read()


@dataclass
class _End:
    """The end of a program's process. What it has started in the background may go on until the guest ends."""

    process: _Process
    texts: list[_Text]
    closed: bool = False
    descriptor: int = field(init=False)

    def __post_init__(self) -> None:
        self.descriptor = pidfd_open(self.process.pid)

    def read(self) -> Iterator[dict[str, Any]]:
        self.closed = True
        for text in self.texts:
            yield from text.drain()
        yield {"state": "ended", "name": self.process.name, "code": self.process.end()}
