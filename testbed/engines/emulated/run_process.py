"""The process that carries out a run, as the command sees it, with its console output and its private folder.

It ends by itself; whatever else happens, `close` leaves no process and no file behind.
"""

from __future__ import annotations

import json
import os
import signal
import subprocess
from abc import ABC, abstractmethod
from contextlib import suppress
from pathlib import Path
from typing import Any

from testbed.compute.service import ServiceHandles
from testbed.compute.shared_memory import Slots
from testbed.engines.emulated.status import MARK
from testbed.engines.emulated.workdirs import PrivateFolder
from testbed.engines.host.pidfd import pidfd_open
from testbed.network.plan import Plan
from testbed.network.planner import plan
from testbed.spec.run import RunSpec


class RunProcess(ABC):
    """A guest, or a session on this machine's own kernel."""

    known_as = "the guest"
    """Its name in messages."""
    kernel: Path | None = None
    """The guest's kernel, a program; None where there is no guest."""
    spool: Path | None = None
    """Where the run leaves models to be evaluated, if it does not hand them over directly."""

    def __init__(self, name: str) -> None:
        self.name = name
        self._private = PrivateFolder()
        self.folder = self._private.path
        self.console = self.folder / "console"
        self._offset = 0
        self._process: subprocess.Popen[bytes] | None = None

    def plan(self, run: RunSpec) -> Plan:
        """Return the network of the run as it is built here."""
        return plan(run.network, run.tcp, run.changes)

    @abstractmethod
    def start(self, run: RunSpec, order: dict[str, Any], handles: ServiceHandles, slots: Slots) -> None:
        """Start the process. `order` names the folder of the run's results and everything else it needs."""

    def _spawn(self, command: list[str], environment: dict[str, str], inherited: tuple[int, ...] = ()) -> None:
        with self.console.open("wb") as console:
            self._process = subprocess.Popen(
                command, pass_fds=inherited, stdin=subprocess.DEVNULL, stdout=console, stderr=subprocess.STDOUT,
                process_group=0, env=environment,
            )  # fmt: skip

    def pidfd(self) -> int:
        """A descriptor that becomes readable when the process ends; the caller closes it."""
        return pidfd_open(self.pid)

    @property
    def pid(self) -> int:
        assert self._process is not None
        return self._process.pid

    def lines(self) -> list[dict[str, Any]]:
        """Return the reports that `say` has printed since the last call, as far as their lines are complete."""
        with self.console.open("rb") as file:
            file.seek(self._offset)
            *whole, rest = file.read().split(b"\n")
            self._offset = file.tell() - len(rest)
        mark = MARK.encode()
        return [json.loads(line.removeprefix(mark)) for line in whole if line.startswith(mark)]

    def tail(self, count: int = 20) -> str:
        """Return the last lines of the console, to explain a failure."""
        text = self.console.read_text(errors="replace") if self.console.exists() else ""
        heartbeat = MARK + '{"state": "pro'  # these say nothing about a failure
        return "\n".join([line for line in text.splitlines() if not line.startswith(heartbeat)][-count:])

    def exit_reason(self) -> str:
        """Why it exited without reporting a result, as far as its console tells."""
        return f"{self.known_as} exited without reporting a result"

    def kill(self) -> None:
        """Kill the whole process group."""
        if self._process is not None:
            with suppress(ProcessLookupError):  # it has ended already
                os.killpg(self._process.pid, signal.SIGKILL)

    def close(self) -> int | None:
        """Kill the process if it still runs, remove its folder, and return the exit code."""
        self.kill()
        code = self._process.wait(10) if self._process is not None else None
        self._private.remove()
        return code
