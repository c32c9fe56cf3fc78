"""Host-side wrapper for a run process, its console output and its working directory."""

import json
import logging
import math
import os
import shlex
import signal
import subprocess
from abc import ABC, abstractmethod
from contextlib import nullcontext, suppress
from pathlib import Path
from typing import Any

from testbed.compute.service import ServiceHandles
from testbed.compute.shared_memory import SlotLayout
from testbed.engines.emulated.status import STATUS_PREFIX
from testbed.engines.virtual.sizing import get_message_size
from testbed.network.plan import Plan
from testbed.network.planner import plan_changing_network
from testbed.spec.run import RunSpec
from testbed.system.pidfd import open_exit_fd
from testbed.system.workdirs import WorkDir
from testbed.usercode.open_log import OpenRecorder


class RunProcess(ABC):
    """A guest, or a session on the host kernel. `close` removes all of its processes and temporary files."""

    display_name = "the guest"
    """Name used in messages."""
    kernel: Path | None = None
    """Path of the guest kernel executable, if any."""
    spool: Path | None = None
    """Directory of snapshots awaiting evaluation; None if they are passed through shared memory."""
    recorder: OpenRecorder | None = None
    """Recorder of the files that the next process opens, which `close` stops."""

    def __init__(self, name: str) -> None:
        self.name = name
        self._tempdir = WorkDir()
        self.workdir = self._tempdir.path
        self.console_log = self.workdir / "console"
        self._offset = 0
        self._process: subprocess.Popen[bytes] | None = None

    def plan_network(self, run: RunSpec) -> Plan:
        """Return the run's network plan for this kernel."""
        max_message = math.inf if run.algorithm.programs else get_message_size(run)
        bulk = run.algorithm.is_timing_only
        return plan_changing_network(run.network, run.tcp, run.changes, bulk, max_message, run.scaled_payload)

    def prepare(self, run: RunSpec, plan: Plan) -> bool:
        """Start a process that must exit before `start` is called, if the run needs one. Return whether it does."""
        return False

    @abstractmethod
    def start(self, run: RunSpec, config: dict[str, Any], handles: ServiceHandles, slots: SlotLayout) -> None:
        """Start the process. `config` holds the run spec, the network plan and the results directory."""

    def _write_config(self, config: dict[str, Any]) -> str:
        path = self.workdir / "launch.json"
        path.write_text(json.dumps(config))
        return str(path)

    def _spawn(self, command: list[str], env: dict[str, str], pass_fds: tuple[int, ...] = ()) -> None:
        logging.getLogger(__name__).debug("%s: %s", self.name, shlex.join(command))
        self._offset = 0
        if self.recorder is not None:
            command = self.recorder.wrap(command)
            pass_fds = (*pass_fds, self.recorder.socket.fileno())
            if self.kernel is not None:
                self.recorder.ignore(self.kernel)
        with self.console_log.open("wb") as console:
            self._process = subprocess.Popen(
                command, pass_fds=pass_fds, stdin=subprocess.DEVNULL, stdout=console, stderr=subprocess.STDOUT,
                process_group=0, env=env,
            )  # fmt: skip

    def open_pidfd(self) -> int:
        """Open a descriptor that becomes readable when the process exits. The caller must close it."""
        return open_exit_fd(self.pid)

    @property
    def pid(self) -> int:
        assert self._process is not None
        return self._process.pid

    def read_status(self, is_interrupted: bool = False) -> list[dict[str, Any]]:
        """Parse the complete status lines printed since the last call. An interrupt may have cut one of them off."""
        with self.console_log.open("rb") as file:
            file.seek(self._offset)
            *lines, partial = file.read().split(b"\n")
            self._offset = file.tell() - len(partial)
        prefix = STATUS_PREFIX.encode()
        reports = []
        for line in lines:
            if line.startswith(prefix):
                with suppress(ValueError) if is_interrupted else nullcontext():
                    reports.append(json.loads(line.removeprefix(prefix)))
        return reports

    def tail(self, count: int = 20) -> str:
        """Return the last console lines, excluding heartbeats."""
        text = self.console_log.read_text(errors="replace") if self.console_log.exists() else ""
        heartbeat = STATUS_PREFIX + '{"state": "pro'
        return "\n".join([line for line in text.splitlines() if not line.startswith(heartbeat)][-count:])

    def describe_exit(self) -> str:
        """Describe a premature exit."""
        return f"{self.display_name} exited without reporting a result"

    def kill(self, number: signal.Signals = signal.SIGKILL) -> None:
        """Kill the whole process group, or send it another signal."""
        if self._process is not None and self._process.returncode is None:  # the PID may be reused once reaped
            with suppress(ProcessLookupError):
                os.killpg(self._process.pid, number)

    def close(self) -> int | None:
        """Kill the process, remove its working directory, and return the exit code."""
        self.kill()
        code = self._process.wait(10) if self._process is not None else None
        if self.recorder is not None:
            self.recorder.close()
        self._tempdir.remove()
        return code
