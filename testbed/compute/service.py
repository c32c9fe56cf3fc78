"""The command's side of the compute service: starts the processes, adds guests, receives results.

The command itself never imports torch, so it starts quickly and is never busy when a guest needs attention.
"""

from __future__ import annotations

import json
import os
import signal
import socket
import subprocess
import sys
from collections.abc import Sequence
from contextlib import suppress
from dataclasses import dataclass
from pathlib import Path
from types import TracebackType
from typing import Any

from testbed.compute.determinism import SETTINGS
from testbed.compute.shared_memory import Slots
from testbed.spec.run import RunSpec
from testbed.spec.serialisation import to_plain

IDLE = ("chrt", "--idle", "0")


class ServiceDied(Exception):
    """A compute process ended unexpectedly; every run in progress is lost."""


@dataclass(frozen=True)
class ServiceHandles:
    """What a guest's kernel has to inherit. The caller closes both pipe ends once the guest runs."""

    memory: Path
    ring: int
    answer: int


class ComputeService:
    """Compute processes, one per core, shared by all guests of a command."""

    def __init__(self, processes: int, preload: Sequence[str] = (), *, idle: bool = False) -> None:
        """`preload` names modules to import once for all of them. With `idle` they only use processor time that
        nothing else needs.
        """
        pairs = [socket.socketpair(socket.AF_UNIX, socket.SOCK_SEQPACKET) for _ in range(processes)]
        self._sockets = [sock for sock, _ in pairs]
        self._pids: dict[socket.socket, int] = {}
        theirs = [theirs.fileno() for _, theirs in pairs]
        self._leader = subprocess.Popen(
            [*(IDLE if idle else ()), sys.executable, "-m", "testbed.compute.process", *preload, *map(str, theirs)],
            pass_fds=theirs,
            env={**os.environ, **SETTINGS, "PYTHONHASHSEED": "0"},
            stdin=subprocess.DEVNULL,
            process_group=0,  # ^C must reach only the command, which ends these by closing their sockets
        )
        for _, end in pairs:
            end.close()

    def __enter__(self) -> ComputeService:
        return self

    def __exit__(
        self, kind: type[BaseException] | None, error: BaseException | None, trace: TracebackType | None
    ) -> None:
        for sock in self._sockets:
            sock.close()  # a process ends when its parent's end is closed
        try:
            self._leader.wait(5)
        except subprocess.TimeoutExpired:
            for pid in {self._leader.pid, *self._pids.values()}:
                with suppress(ProcessLookupError):
                    os.kill(pid, signal.SIGKILL)
            self._leader.wait()

    @property
    def sockets(self) -> list[socket.socket]:
        """To select on; when one is readable, call `receive` with it."""
        return self._sockets

    def add_guest(
        self, guest: str, run: RunSpec, memory: Path, slots: Slots, spool: Path | None = None
    ) -> ServiceHandles:
        """Create shared memory at `memory` for a new guest and announce it to every process.

        With a `spool` the guest computes by itself, and only leaves its models there.
        """
        with memory.open("w+b") as file:
            if spool is None:
                file.truncate(slots.size)
            else:  # with too little space, a process would be killed when it writes there
                os.posix_fallocate(file.fileno(), 0, slots.size)
            ring_read, ring_write = os.pipe()
            answer_read, answer_write = os.pipe()
            order = {
                "guest": guest, "workload": to_plain(run.workload), "sites": run.sites, "device": run.torch.device,
                "measured": run.compute.measured,
                "seed": run.seed, "slots": to_plain(slots),
                "spool": None if spool is None else str(spool),
            }  # fmt: skip
            packet = json.dumps(order).encode()
            try:
                for sock in self._sockets:
                    socket.send_fds(sock, [packet], [file.fileno(), ring_read, answer_write])
            except (BrokenPipeError, ConnectionResetError) as error:
                os.close(ring_write)
                os.close(answer_read)
                raise ServiceDied(self._how_it_ended(sock)) from error
            finally:
                # Only the processes keep these open, so that each side notices the death of the other.
                os.close(ring_read)
                os.close(answer_write)
        return ServiceHandles(memory, ring_write, answer_read)

    def receive(self, sock: socket.socket) -> dict[str, Any]:
        """Return a process's next message: its `pid`, or an evaluation, `finished` or `failed` for a guest.

        ServiceDied if the process has ended.
        """
        try:
            raw = sock.recv(65536)
        except ConnectionResetError:
            raw = b""
        if not raw:
            raise ServiceDied(self._how_it_ended(sock))
        message: dict[str, Any] = json.loads(raw)
        if "pid" in message:
            self._pids[sock] = message["pid"]
        return message

    def _how_it_ended(self, sock: socket.socket) -> str:
        pid = self._pids.get(sock, self._leader.pid)
        if pid != self._leader.pid:
            return f"compute process {pid} ended"
        try:
            code = self._leader.wait(1)
        except subprocess.TimeoutExpired:
            return f"compute process {pid} closed its socket"
        return f"compute process {pid} ended with {f'signal {-code}' if code < 0 else f'exit code {code}'}"
