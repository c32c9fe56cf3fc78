"""The parent's side of a confined process: starting it, answering its requests and cleaning up."""

import gc
import importlib
import logging
import os
import pickle
import selectors
import signal
import socket
import subprocess
import sys
import tempfile
import time
import warnings
from collections.abc import Callable, Mapping, Sequence
from contextlib import ExitStack, suppress
from dataclasses import dataclass, field
from functools import partial
from pathlib import Path
from typing import Any

from testbed.paths import get_cache_dir
from testbed.usercode.confinement.changes import Change, create_storage, differs_from_original, list_changes, read_files
from testbed.usercode.confinement.child import serve
from testbed.usercode.confinement.filesystem import View
from testbed.usercode.confinement.messages import Setup, pack_outcome

SETUP_TIMEOUT = 60.0
"""Timeout in seconds for building the view, which an unreachable file server can block."""
MAX_RESTARTS = 20
"""Number of times that a task is started again in a view that accepts more writes."""
_writable: set[Path] = set()
"""Paths that had to be prepared for earlier tasks."""


class ConfinementUnavailableError(Exception):
    """The machine cannot confine a process. The task was not started."""

    def __init__(self, reason: str, is_unsupported: bool = False) -> None:
        super().__init__(reason)
        self.is_unsupported = is_unsupported
        """Whether the machine lacks the ability, rather than having a fault such as a full disk."""


class _Restart(BaseException):
    """The task must start again in a new process."""


@dataclass(frozen=True)
class Job:
    """A task, and how to execute it."""

    task: Callable[[], object]
    outputs: tuple[Callable[[bytes], object], Callable[[bytes], object]]
    """Receivers of standard output and standard error."""
    timeout: float
    command: Sequence[str] = ()
    """Command of an interpreter that runs `child.py`. Without it, this process forks."""
    input: bytes | None = None
    env: Mapping[str, str] | None = None
    cwd: Path | None = None
    offline: bool = False
    """Whether the network, Unix sockets and the shared caches are out of reach."""
    max_written_bytes: int = 0
    on_restart: Callable[[], None] = lambda: None


@dataclass
class Ending:
    """How a job ended."""

    returncode: int = 0
    timed_out: bool = False
    outcome: bytes = b""
    written: dict[str, bytes] = field(default_factory=dict)


def supervise(job: Job) -> Ending:
    """Execute a job in confinement. None of its processes remains when this returns or raises.

    Raises:
        ConfinementUnavailableError: If the kernel does not allow it.
    """
    for _ in range(MAX_RESTARTS):
        with suppress(_Restart):
            return Supervisor(job, may_restart=True).run()
        job.on_restart()
    return Supervisor(job, may_restart=False).run()


def _list_caches() -> tuple[Path, ...]:
    """Return the caches of the testbed, Hugging Face and PyTorch, whose locks and indices must be the real ones."""
    with suppress(OSError):
        get_cache_dir().mkdir(parents=True, exist_ok=True)
    root = get_cache_dir().parent
    hugging_face = Path(os.environ.get("HF_HOME") or root / "huggingface")
    torch = Path(os.environ.get("TORCH_HOME") or root / "torch")
    return tuple(Path(os.path.realpath(path)) for path in (get_cache_dir(), hugging_face / "hub", torch / "hub"))


class Supervisor:
    """One attempt at a job. The child calls the public methods other than `run`."""

    def __init__(self, job: Job, may_restart: bool) -> None:
        self._job = job
        self._may_restart = may_restart
        self._ending = Ending()
        self._cleanup = ExitStack()
        self._deadline = time.monotonic() + SETUP_TIMEOUT
        self._refusal = ConfinementUnavailableError("the confined process did not start")
        self._view: View | None = None
        self._storage = -1
        self._has_output = False
        self._initial: set[Change] = set()
        """Content of the storage at the start of the task."""

    def run(self) -> Ending:
        """Execute the job."""
        with self._cleanup:
            self._run_child()
            if self._view is None:
                raise self._refusal
            if self._job.max_written_bytes:
                changes = self._list_changes() - self._initial
                self._ending.written = read_files(changes, self._job.max_written_bytes)
        return self._ending

    def _run_child(self) -> None:
        selector = self._cleanup.enter_context(selectors.PollSelector())
        with ExitStack() as child_ends:
            channel, child_channel = socket.socketpair(type=socket.SOCK_SEQPACKET)
            self._cleanup.enter_context(channel)
            child_ends.enter_context(child_channel)
            selector.register(channel, selectors.EVENT_READ, partial(self._answer, channel))
            outputs = []
            for receive in self._job.outputs:
                reader, writer = os.pipe()
                self._cleanup.callback(os.close, reader)
                child_ends.callback(os.close, writer)
                selector.register(reader, selectors.EVENT_READ, partial(self._relay, reader, receive))
                outputs.append(writer)
            if self._job.command:
                pid, wait = self._spawn(child_channel, outputs)
            else:
                pid, wait = self._fork(channel, child_channel, outputs)
        try:
            self._serve(selector)
        finally:
            os.kill(pid, signal.SIGTERM if self._view else signal.SIGKILL)
            self._ending.returncode = wait()

    def _spawn(self, channel: socket.socket, outputs: Sequence[int]) -> tuple[int, Callable[[], int]]:
        job = self._job
        with tempfile.TemporaryFile() as stdin:
            stdin.write(job.input or b"")
            stdin.seek(0)
            process = subprocess.Popen(
                [*job.command, str(channel.fileno())], stdin=None if job.input is None else stdin, stdout=outputs[0],
                stderr=outputs[1], pass_fds=[channel.fileno()], env=job.env, cwd=job.cwd, start_new_session=True,
            )  # fmt: skip
        return process.pid, process.wait

    def _fork(
        self, ours: socket.socket, channel: socket.socket, outputs: Sequence[int]
    ) -> tuple[int, Callable[[], int]]:
        sys.stdout.flush()
        sys.stderr.flush()
        with warnings.catch_warnings(action="ignore", category=DeprecationWarning):  # about the libraries' threads
            pid = os.fork()
        if pid:
            return pid, lambda: os.waitstatus_to_exitcode(os.waitpid(pid, 0)[1])
        try:
            os.setsid()  # the parent handles Ctrl-C
            gc.freeze()  # a collection would copy the parent's memory, and finalise its objects
            ours.close()
            for number in (signal.SIGTERM, signal.SIGHUP, signal.SIGCHLD):
                signal.signal(number, signal.SIG_DFL)
            if self._job.input is not None:
                with tempfile.TemporaryFile() as stdin:
                    stdin.write(self._job.input)
                    stdin.seek(0)
                    os.dup2(stdin.fileno(), 0)
            os.dup2(outputs[0], 1)
            os.dup2(outputs[1], 2)
            serve(channel.detach(), self._job.task)
        finally:
            os._exit(1)

    def _serve(self, selector: selectors.BaseSelector) -> None:
        """Handle requests and output until all processes have closed their ends, or the time is up."""
        while selector.get_map():
            remaining = self._deadline - time.monotonic()
            if remaining <= 0:
                self._ending.timed_out = True
                return
            for key, _ in selector.select(remaining):
                if not key.data():
                    selector.unregister(key.fileobj)

    def _answer(self, channel: socket.socket) -> bool:
        """Answer one request, and return whether the channel is still open."""
        _, fds, _, _ = socket.recv_fds(channel, 1, 2)
        if not fds:
            return False
        connection = socket.socket(fileno=fds[0])
        connection.settimeout(SETUP_TIMEOUT)
        with connection, connection.makefile("rb") as stream:
            try:
                with suppress(OSError, EOFError, pickle.UnpicklingError):  # the sender was killed
                    method, args = pickle.load(stream)
                    connection.sendall(pack_outcome(partial(getattr(self, method), *args, *fds[1:])))
            except BaseException:
                self._cleanup.enter_context(connection.dup())  # the sender must wait until it is killed
                raise
        return True

    def _relay(self, descriptor: int, receive: Callable[[bytes], object]) -> bool:
        """Pass on the available output, and return whether more may follow."""
        data = os.read(descriptor, 65536)
        if data:
            self._has_output = True
            receive(data)
        return bool(data)

    def _list_changes(self) -> set[Change]:
        assert self._view is not None
        return list_changes(self._storage, self._view.layers)

    def get_setup(self) -> Setup:
        """Create the storage, and return how the child confines itself."""
        scratch = self._cleanup.enter_context(create_storage())
        shared = () if self._job.offline else _list_caches()
        cwd = (self._job.cwd or Path()).resolve()
        return Setup(scratch, self._job.offline, shared, frozenset({cwd, *_writable}))

    def pickle_task(self) -> bytes:
        """Return the task for a new interpreter."""
        return pickle.dumps(self._job.task)

    def refuse(self, reason: str, is_unsupported: bool) -> None:
        """Note why the child cannot confine itself."""
        self._refusal = ConfinementUnavailableError(reason, is_unsupported)

    def start(self, view: View, storage: int) -> None:
        """Note that the child is confined."""
        self._cleanup.callback(os.close, storage)
        self._view = view
        self._storage = storage
        self._initial = self._list_changes()
        self._deadline = time.monotonic() + self._job.timeout

    def prepare_write(self, path: Path) -> None:
        """Start again if only the view prevents a write to `path`."""
        assert self._view is not None
        if self._may_restart and (obstacle := self._view.find_obstacle(path)):
            _writable.add(obstacle)
            raise _Restart

    def preload(self, module: str) -> None:
        """Import a library here and fork again, unless the task has already written something."""
        if self._may_restart and not self._has_output and self._list_changes() == self._initial:
            importlib.import_module(module)
            raise _Restart

    def has_changed_existing_files(self) -> bool:
        """Return whether the task has so far deleted or altered anything that exists outside."""
        current = self._list_changes()
        deleted_copies = {change.path for change in self._initial} - {change.path for change in current}
        return bool(deleted_copies) or any(map(differs_from_original, current - self._initial))

    def call(self, function: Callable[[], Any]) -> Any:
        """Call one of the testbed's functions outside the confinement."""
        return function()

    def log(self, record: logging.LogRecord) -> None:
        """Handle a record of the child's log."""
        logger = logging.getLogger(record.name)
        if logger.isEnabledFor(record.levelno):
            logger.handle(record)

    def finish(self, outcome: bytes) -> None:
        """Store the task's result."""
        self._ending.outcome = outcome
