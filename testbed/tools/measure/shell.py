"""A shell on a remote host, which runs jobs with a timeout over one ssh connection."""

import math
import os
import select
import shlex
import subprocess
import tempfile
import time
from collections.abc import Sequence
from contextlib import suppress
from pathlib import Path

from testbed.tools.measure.hosts import CONNECT_TIMEOUT, Host, build_ssh_command

REPLY_TIMEOUT = 30.0
"""Seconds after which a host that owes a reply is lost."""
_END = "testbed-end-of-reply"
_EXITED = "testbed-job-exited"
# Jobs run in the background, so that the shell notices the end of its input and stops them. If the connection is lost
# silently, `timeout` does. Their output stays in files until the traffic has ended. `guard` is a `TrafficGuard`'s PID.
_FUNCTIONS = f"""
export LC_ALL=C
directory=$(mktemp -d) || exit 1
stop_jobs() {{
    for file in "$directory"/*.pid; do
        read -r pid <"$file" && kill "$pid"
    done 2>/dev/null
}}
start_job() {{
    job=$1
    shift
    (
        timeout -k 3 "$@" </dev/null >"$directory/$job" 2>&1 &
        echo $! >"$directory/$job.pid"
        wait $!
        : >"$directory/$job.pid"
        echo "{_EXITED} $job"
    ) 2>/dev/null &
}}
guard=
trap 'stop_jobs; kill $guard 2>/dev/null; wait; rm -r "$directory"' EXIT
trap exit HUP PIPE TERM
"""


class MeasurementError(Exception):
    """A measurement cannot continue. The message gives the host, the cause and a fix."""


class RemoteShell:
    """A POSIX shell on a host. Every method but `close` raises `MeasurementError` if the host is lost."""

    def __init__(self, host: Host, config: Path | None) -> None:
        self.host = host
        self.delay = 0.0
        """Seconds that a command takes to reach the host."""
        self._errors = tempfile.TemporaryFile()  # noqa: SIM115
        command = [*build_ssh_command(config), "--", host.name, "sh"]
        self._process = subprocess.Popen(
            command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, stderr=self._errors, bufsize=0
        )
        self._is_connected = False
        self._partial_line = b""
        self._lines: list[str] = []
        self._deadlines: dict[str, float] = {}
        """The time at which each running job expires."""

    def connect(self) -> None:
        """Wait for the login, and discard whatever it prints."""
        self.execute(_FUNCTIONS, CONNECT_TIMEOUT + REPLY_TIMEOUT)
        self._is_connected = True
        round_trips = []
        for _ in range(3):
            start = time.monotonic()
            self.execute(":")
            round_trips.append(time.monotonic() - start)
        self.delay = min(round_trips) / 2

    def execute(self, script: str, timeout: float = REPLY_TIMEOUT) -> str:
        """Run a short script, which must not contain the user's text, and return its output."""
        self._send(f"{script}\nprintf '\\n{_END}\\n'")
        deadline = time.monotonic() + timeout
        while self._lines[-1:] != [_END]:
            if not self._receive(deadline):
                raise self._build_error(f"no reply for {timeout:g} s")
        output = "\n".join(self._lines[:-1])
        self._lines.clear()
        return output.strip()

    def start(self, job: str, command: Sequence[str], timeout: float) -> None:
        """Start a command, which the host itself terminates after `timeout` seconds."""
        self._deadlines[job] = time.monotonic() + timeout
        self._send(shlex.join(["start_job", job, f"{timeout:.2f}", *command]))

    def wait(self, job: str, timeout: float = math.inf) -> None:
        """Wait until a job has exited, but for no more than `timeout` seconds."""
        end = time.monotonic() + timeout
        while job in self._deadlines and time.monotonic() < end:
            overdue = self._deadlines[job] + REPLY_TIMEOUT
            if not self._receive(min(end, overdue)) and overdue <= end:
                raise self._build_error(f"no reply for {REPLY_TIMEOUT:g} s")

    def stop_jobs(self) -> None:
        """Terminate the running jobs and wait for them."""
        if self._deadlines:
            self.execute("stop_jobs")
        for job in list(self._deadlines):
            self.wait(job)

    def read_output(self, job: str) -> str:
        """Return what a job printed. No job may be running."""
        return self.execute(f'wait; cat "$directory"/{shlex.quote(job)}')

    def close(self) -> None:
        """End the shell, which stops its jobs and removes their output."""
        try:
            self._process.communicate(timeout=2)
        except subprocess.TimeoutExpired:
            self._process.kill()
            self._process.wait(REPLY_TIMEOUT)
        self._errors.close()

    def _send(self, script: str) -> None:
        assert self._process.stdin is not None
        with suppress(BrokenPipeError):  # the next read reports the cause
            self._process.stdin.write(f"{script}\n".encode())

    def _receive(self, deadline: float) -> bool:
        """Read some output, and return whether any arrived before `deadline`."""
        stdout = self._process.stdout
        assert stdout is not None
        readable, _, _ = select.select([stdout], [], [], max(0.0, deadline - time.monotonic()))
        if not readable:
            return False
        data = os.read(stdout.fileno(), 1 << 16)
        if not data:
            raise self._build_error(self._read_last_error())
        *lines, self._partial_line = (self._partial_line + data).split(b"\n")
        for line in lines:
            text = line.decode(errors="replace")
            if text.startswith(_EXITED):
                self._deadlines.pop(text.split()[-1], None)
            else:
                self._lines.append(text)
        return True

    def _read_last_error(self) -> str:
        with suppress(subprocess.TimeoutExpired):
            self._process.wait(2)
        self._errors.seek(0)
        return get_last_line(self._errors.read().decode(errors="replace")) or "ssh exited"

    def _build_error(self, cause: str) -> MeasurementError:
        name = self.host.name
        if self._is_connected:
            return MeasurementError(f"{name}: the connection was lost ({cause}); restore it, or omit this host")
        return MeasurementError(f'{name}: cannot log in ({cause}); make "ssh {name}" work without a prompt')


def get_last_line(output: str) -> str:
    """Return the last line of a remote program's output, without control characters or a full stop."""
    line = output.strip().rpartition("\n")[2]
    return "".join(filter(str.isprintable, line)).rstrip(".: ")
