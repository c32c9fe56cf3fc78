"""Guest-side execution of user programs.

Output lines are reported in write order with their virtual time, which makes the output reproducible.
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

from testbed.emulation.build import build_network, raise_network_limits
from testbed.emulation.fidelity import DEFAULT_SETTINGS, ProbeSettings, measure_fidelity
from testbed.emulation.probe import format_mismatches
from testbed.emulation.shaping import apply_shaping
from testbed.engines.emulated.port_monitor import PortRecorder, get_sample_times
from testbed.engines.emulated.resource_guard import guard_resources
from testbed.engines.emulated.status import report_status
from testbed.engines.host.pidfd import pidfd_open
from testbed.engines.programs.host_setup import PRIORITY, is_virtual_time, set_priority, set_up_hosts
from testbed.engines.programs.launch_env import METRIC_PREFIX, Program
from testbed.engines.programs.launcher import read_training_steps, start_processes
from testbed.network.plan import Plan
from testbed.node.journal import Journal
from testbed.spec.run import RunSpec
from testbed.spec.serialisation import deserialise

MAX_LINE_LENGTH = 1 << 16
"""Line length in bytes above which a line is split."""
MAX_OUTPUT = 10_000_000
"""Output limit per stream, in bytes. Once the limit is reached, only metric lines are reported."""
TRUNCATION_NOTICE = b"(output truncated after 10 MB; write to a file instead)"


def execute_programs(config: dict[str, Any], run_dir: Path, probes: ProbeSettings = DEFAULT_SETTINGS) -> None:
    """Run the programs in a launch config, writing any records to `run_dir`."""
    run, plan = deserialise(RunSpec, config["run"]), deserialise(Plan, config["plan"])
    if is_virtual_time():
        raise_network_limits()
    net = build_network(plan)
    apply_shaping(net, plan)
    if config["record"]:
        report_status("probing")
        fidelity, errors = measure_fidelity(net, plan, run.fidelity, run.seed, lambda: report_status("probing"), probes)
        (run_dir / "fidelity.json").write_text(json.dumps(fidelity, indent=1) + "\n")
        if errors and not config["keep_going"]:
            report_status("failed", reason=f"the network is out of tolerance: {format_mismatches(errors)}")
            return
    os.chdir(config["cwd"])
    set_up_hosts(net, plan, run.network.workers, config["image"])
    set_priority(PRIORITY + 1)
    fidelity_path = run_dir / "fidelity.json" if config["record"] else None
    with guard_resources(net, fidelity_path, in_guest=is_virtual_time(), keep_going=config["keep_going"]) as sample:
        start = time.monotonic()
        journal = Journal(run_dir / "records", "network")
        ports = PortRecorder(net, plan, journal, lambda: time.monotonic() - start)
        session = _Session(deserialise(list[Program], config["programs"]))
        running = session.supervise(start, _Schedule(run, ports, config["record"], sample), run.horizon.time)
        ports.sample(min(time.monotonic() - start, run.horizon.time))
    if config["record"]:
        for host, begin, end in read_training_steps():
            span = {"start": begin - start, "end": end - start, "peer": "", "bytes": 0}
            journal.write("spans", node=host, phase="compute", **span)
        journal.close()
    report_status("done", time=time.monotonic() - start, running=running, sent_bytes=ports.sent_bytes)


def _iter_sample_times() -> Iterator[float]:
    """Yield sample times at intervals that start at one second and then grow, which keeps long idle runs cheap."""
    when = 1.0
    while True:
        yield when
        when += max(1.0, when / 100)


class _Schedule:
    """Timed actions: link changes, resource samples and, in recorded runs, port readings."""

    def __init__(self, run: RunSpec, ports: PortRecorder, record_ports: bool, sample: Callable[[], None]) -> None:
        changes = ((change.time, partial(ports.change_link, change.link)) for change in run.changes)
        readings = ((when, partial(self._read, ports, when)) for when in get_sample_times(run.horizon) if record_ports)
        samples = ((when, sample) for when in _iter_sample_times())
        self._actions: Iterator[tuple[float, Callable[[], object]]]
        self._actions = merge(changes, readings, samples, key=itemgetter(0))  # `samples` never ends
        self.next_time, self._next_action = next(self._actions)

    @staticmethod
    def _read(ports: PortRecorder, when: float) -> None:
        ports.sample(when)
        report_status("progress", time=when, sent_bytes=ports.sent_bytes)

    def run_until(self, now: float) -> None:
        """Execute all actions that are due."""
        while self.next_time <= now:
            self._next_action()
            self.next_time, self._next_action = next(self._actions)


class _Session:
    """The pending and running programs of a session."""

    def __init__(self, programs: list[Program]) -> None:
        starts = accumulate(program.delay for program in programs)
        self._pending = deque(zip(starts, programs, strict=True))
        self._foreground: list[_Process] = []
        """Processes that the session waits for, which excludes services."""
        self._selector = selectors.PollSelector()

    def supervise(self, start: float, schedule: _Schedule, timeout: float) -> list[str]:
        """Start the programs and forward their output until all have exited or `timeout` seconds have passed.

        `start` is a monotonic time. Return the names of the processes that are still running.
        """
        while (running := self._list_running()) and (now := time.monotonic() - start) < timeout:
            schedule.run_until(now)
            while self._pending and self._pending[0][0] <= now:
                self._start(self._pending.popleft()[1])
            next_start = self._pending[0][0] if self._pending else math.inf
            for key, _ in self._selector.select(max(0.0, min(timeout, schedule.next_time, next_start) - now)):
                for report in key.data.read():
                    report_status(report.pop("state"), time=time.monotonic() - start, **report)
                if key.data.closed:
                    self._selector.unregister(key.fd)
        return running

    def _list_running(self) -> list[str]:
        waiting = [process.name for _, program in self._pending for process in program.processes if not program.service]
        return [process.name for process in self._foreground if process.returncode is None] + waiting

    def _start(self, program: Program) -> None:
        processes = [_Process(*child) for child in start_processes(program.processes)]
        self._foreground += [] if program.service else processes
        for process in processes:
            for source in process.sources:
                self._selector.register(source.fd, selectors.EVENT_READ, source)


class _Process:
    """A user process and its event sources."""

    returncode: int | None = None
    """Exit code: None while running, negative for a signal."""

    def __init__(self, name: str, pid: int, stdout_fd: int, stderr_fd: int) -> None:
        self.name, self.pid = name, pid
        streams = [_OutputStream(name, stdout_fd, False), _OutputStream(name, stderr_fd, True)]
        self.sources: list[_OutputStream | _ExitWatcher] = [*streams, _ExitWatcher(self, streams)]

    def reap(self) -> int:
        """Reap the process and return its exit code."""
        _, status = os.waitpid(self.pid, 0)
        self.returncode = os.waitstatus_to_exitcode(status)
        return self.returncode


@dataclass
class _OutputStream:
    """Line-buffered reader of a process's stdout or stderr."""

    name: str
    fd: int
    is_stderr: bool
    closed: bool = False
    _buffer: bytes = b""
    _num_bytes: int = 0

    def __post_init__(self) -> None:
        os.set_blocking(self.fd, False)

    def read(self) -> Iterator[dict[str, Any]]:
        """Read from the pipe and yield a report of any complete lines."""
        data = os.read(self.fd, MAX_LINE_LENGTH)
        self.closed = not data
        offset, self._num_bytes = self._num_bytes, self._num_bytes + len(data)
        lines, newline, self._buffer = (self._buffer + data).rpartition(b"\n")
        if self._buffer and (self.closed or len(self._buffer) >= MAX_LINE_LENGTH):
            lines, newline, self._buffer = lines + newline + self._buffer, b"\n", b""
        if offset > MAX_OUTPUT:
            lines = b"\n".join(line for line in lines.split(b"\n") if line.startswith(METRIC_PREFIX.encode()))
            newline = b"\n" if lines else b""
        elif self._num_bytes > MAX_OUTPUT:
            lines, newline = lines + newline + TRUNCATION_NOTICE, b"\n"
        if newline:
            text = lines.decode(errors="replace")
            yield {"state": "output", "name": self.name, "stderr": self.is_stderr, "text": text}

    def drain(self) -> Iterator[dict[str, Any]]:
        """Yield reports for all available output, without waiting for background processes to close the pipe."""
        with suppress(BlockingIOError):
            while not self.closed:
                yield from self.read()


@dataclass
class _ExitWatcher:
    """Event source for the exit of a process. Its background children may run until the session ends."""

    process: _Process
    streams: list[_OutputStream]
    closed: bool = False
    fd: int = field(init=False)

    def __post_init__(self) -> None:
        self.fd = pidfd_open(self.process.pid)

    def read(self) -> Iterator[dict[str, Any]]:
        self.closed = True
        for stream in self.streams:
            yield from stream.drain()
        yield {"state": "exited", "name": self.process.name, "code": self.process.reap()}
