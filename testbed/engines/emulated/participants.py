"""Parent-side management of participant processes: forking, status reports and exit handling."""

import json
import os
import selectors
import signal
import time
from collections.abc import Callable
from dataclasses import dataclass
from typing import Any

from testbed.engines.emulated.status import RunError as RunError  # noqa: PLC0414 (re-exported)
from testbed.node.process.participant import Pipes

STAGE_TIMEOUT = 120.0
"""Timeout in seconds for all participants to reach the next stage."""


@dataclass
class Child:
    """A participant process and its command and report pipes."""

    name: str
    command_fd: int
    report_fd: int
    wait: Callable[[], str]
    """Function that waits for the process and describes its exit status."""
    buffer: bytes = b""
    finished: bool = False


def fork(name: str, main: Callable[[Pipes], None]) -> Child:
    """Fork a process that runs `main`, which never returns."""
    command_read, command_write = os.pipe()
    report_read, report_write = os.pipe()
    pid = os.fork()
    if pid == 0:
        main(Pipes(report_write, command_read))
    os.close(command_read)
    os.close(report_write)  # the child holds the only write end, so its death causes EOF

    return Child(name, command_write, report_read, make_waiter(pid))


def make_waiter(pid: int) -> Callable[[], str]:
    """Return a function that waits for a child process and describes its exit status."""

    def wait() -> str:
        code = os.waitstatus_to_exitcode(os.waitpid(pid, 0)[1])
        return signal.Signals(-code).name if code < 0 else f"exit code {code}"

    return wait


class Participants:
    """All participants of a run."""

    def __init__(self) -> None:
        self.children: list[Child] = []
        self._selector = selectors.PollSelector()

    def add(self, child: Child) -> None:
        """Add a participant that was just forked."""
        self.children.append(child)
        self._selector.register(child.report_fd, selectors.EVENT_READ, child)

    def broadcast(self, line: str) -> None:
        """Send a line to every running participant."""
        for child in self.children:
            if not child.finished:
                os.write(child.command_fd, line.encode() + b"\n")

    def wait_for(self, state: str, timeout: float = STAGE_TIMEOUT) -> None:
        """Wait until every participant has reported `state`.

        Raises:
            RunError: If a participant fails, dies or takes more than `timeout` seconds.
        """
        pending = {child.name for child in self.children}
        deadline = time.monotonic() + timeout
        while pending:
            pending -= {report["node"] for report in self.read_reports(deadline) if report["state"] == state}
            if pending and time.monotonic() >= deadline:
                raise RunError(f"not {state} after {timeout:g} s: {', '.join(sorted(pending))}")

    def read_reports(self, deadline: float) -> list[dict[str, Any]]:
        """Wait for reports until the monotonic time `deadline`, and return any that arrive.

        Raises:
            RunError: If a participant fails or dies.
        """
        reports: list[dict[str, Any]] = []
        for key, _ in self._selector.select(max(deadline - time.monotonic(), 0)):
            child: Child = key.data
            data = os.read(child.report_fd, 1 << 16)
            if not data:
                self._selector.unregister(child.report_fd)
                self._reap(child)
                continue
            *lines, child.buffer = (child.buffer + data).split(b"\n")
            reports += [json.loads(line) for line in lines]
        for report in reports:
            if report["state"] == "failed":
                raise RunError(f"{report['node']}: {report['reason']}\n{report.get('trace', '')}")
            if report["state"] == "ended":
                next(child for child in self.children if child.name == report["node"]).finished = True
        return reports

    def _reap(self, child: Child) -> None:
        """Reap a process that closed its pipe, and fail the run if the exit was unexpected."""
        cause = child.wait()
        if not child.finished:
            raise RunError(f"{child.name} exited unexpectedly ({cause})")
