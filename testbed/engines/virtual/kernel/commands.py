"""Execution of build commands, with logging and an idle timeout."""

import os
import signal
import subprocess
import threading
import time
from collections import deque
from collections.abc import Iterator
from pathlib import Path

NUM_TAIL_LINES = 30

# A fixed timestamp, user and host make the build reproducible.
BUILD_ENV = {
    "LC_ALL": "C",
    "TZ": "UTC",
    "KBUILD_BUILD_TIMESTAMP": "2024-01-01",
    "KBUILD_BUILD_USER": "testbed",
    "KBUILD_BUILD_HOST": "testbed",
    "KBUILD_BUILD_VERSION": "1",
    "XZ_DEFAULTS": "--threads=0",
}


class CommandError(Exception):
    """A build command failed. `last_lines` holds the tail of its log."""

    def __init__(self, message: str, last_lines: list[str]) -> None:
        super().__init__(message)
        self.last_lines = last_lines


class CommandTimeoutError(CommandError):
    """A build command was killed by the idle timeout. Its completed outputs remain valid."""


class _Watchdog:
    """Timer that kills a command after `timeout` seconds without output."""

    def __init__(self, process: subprocess.Popen[str], timeout: float) -> None:
        self.last_output, self.killed = time.monotonic(), False
        self._process, self._timeout, self._cancelled = process, timeout, threading.Event()
        threading.Thread(target=self._watch, daemon=True).start()

    def _watch(self) -> None:
        while not self._cancelled.wait(max(0.01, self.last_output + self._timeout - time.monotonic())):
            if time.monotonic() - self.last_output >= self._timeout:
                self.killed = True
                _kill(self._process)
                return

    def cancel(self) -> None:
        self._cancelled.set()


class CommandRunner:
    """Runner for commands that share a directory, a log and an idle timeout, and inherit the descriptor `lock`."""

    def __init__(self, cwd: Path, log: Path, timeout: float, lock: int) -> None:
        self.cwd, self._log, self._timeout, self._lock = cwd, log, timeout, lock
        self._tail: deque[str] = deque(maxlen=NUM_TAIL_LINES)
        log.write_text("")

    def run(self, *command: str) -> None:
        """Run a command to completion.

        Raises:
            CommandError: If the command fails or hangs.
        """
        for _ in self.stream(*command):
            pass

    def stream(self, *command: str) -> Iterator[str]:
        """Run a command and yield the lines of its stdout and stderr.

        Output goes through a pipe, so if this process is killed, the command receives SIGPIPE on its next write.
        """
        process = subprocess.Popen(
            command,
            cwd=self.cwd,
            env=_build_env(),
            stdin=subprocess.DEVNULL,
            stdout=subprocess.PIPE,
            stderr=subprocess.STDOUT,
            text=True,
            errors="replace",
            pass_fds=(self._lock,),
            start_new_session=True,
        )
        watchdog = _Watchdog(process, self._timeout)
        assert process.stdout is not None
        try:
            with self._log.open("a") as log:
                log.write(f"$ {' '.join(command)}\n")
                for line in process.stdout:
                    watchdog.last_output = time.monotonic()
                    log.write(line)
                    self._tail.append(line.rstrip("\n"))
                    yield line
            code = process.wait()
        finally:
            watchdog.cancel()
            _kill(process)
            process.stdout.close()
            process.wait()
        if watchdog.killed:
            raise CommandTimeoutError(f"{command[0]} printed nothing for {self._timeout:g} s", list(self._tail))
        if code != 0:
            raise CommandError(f"{command[0]} exited with code {code}", list(self._tail))


def _build_env() -> dict[str, str]:
    """Return a minimal environment, so that the caller's MAKEFLAGS or CFLAGS cannot affect the build."""
    return {name: os.environ[name] for name in ("PATH", "HOME", "TMPDIR") if name in os.environ} | BUILD_ENV


def _kill(process: subprocess.Popen[str]) -> None:
    """Kill the command's process group if it is still running."""
    if process.returncode is None:
        os.killpg(process.pid, signal.SIGKILL)
