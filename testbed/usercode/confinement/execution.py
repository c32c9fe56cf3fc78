"""Confined execution of user code: its writes succeed but are discarded, and none of its processes remains.

Where the kernel cannot confine it, a function is called directly and a module gets an ordinary subprocess.
"""

import codecs
import logging
import logging.handlers
import os
import runpy
import signal
import subprocess
import sys
from collections.abc import Callable, Mapping, Sequence
from contextlib import suppress
from contextvars import copy_context
from dataclasses import dataclass, field
from functools import partial, wraps
from pathlib import Path
from tempfile import TemporaryFile
from types import SimpleNamespace
from typing import Any, TextIO, cast

from testbed.errors import UserError
from testbed.usercode.confinement.context import (
    FORBIDS_USER_CODE,
    PROCESS,
    SWITCH,
    ConfinementRequired,
    get_known_refusal,
    is_confined,
)
from testbed.usercode.confinement.messages import pack_outcome, unpack_outcome
from testbed.usercode.confinement.supervisor import ConfinementUnavailableError, Ending, Job, supervise

log = logging.getLogger(__name__)

CALL_TIMEOUT = 24 * 3600.0
"""Timeout in seconds for a function, which may import a whole training script."""
INTERRUPT_TIMEOUT = 5.0
"""Time in seconds that an unconfined module has to clean up after Ctrl-C."""
_GPU_DEVICES = ("/dev/nvidiactl", "/dev/kfd", "/dev/dxg")
_CHILD = "testbed.usercode.confinement.child"


@dataclass(frozen=True)
class ModuleResult:
    """Outcome of `run_confined` or `run_unconfined`."""

    returncode: int
    stdout: bytes
    stderr: str
    timed_out: bool
    written: dict[str, bytes] = field(default_factory=dict)
    """Content of the discarded files by absolute path."""
    is_confined: bool = False


def find_refusal() -> str:
    """Return why user code cannot be confined on this machine, or an empty string if it can."""
    call_confined(int)
    return get_known_refusal()


def _try_job(job: Job) -> Ending | None:
    """Execute a job, or return None if it cannot be confined."""
    if get_known_refusal():
        return None
    try:
        return supervise(job)
    except ConfinementUnavailableError as error:
        level = logging.DEBUG if error.is_unsupported else logging.WARNING
        log.log(level, "checks cannot confine your code (%s); check the space in TMPDIR and your mounts", error)
        PROCESS.refusal = str(error)
        return None


def confine_user_code[**P, T](function: Callable[P, T]) -> Callable[P, T]:
    """Decorate a function so that it is abandoned and passed to `call_confined` if it imports a custom algorithm.

    Calls that involve only built-in code therefore cost nothing. The function must be safe to repeat.
    """

    @wraps(function)
    def call(*args: P.args, **kwargs: P.kwargs) -> T:
        if is_confined() or get_known_refusal():
            return function(*args, **kwargs)
        token = FORBIDS_USER_CODE.set(True)
        try:
            with suppress(ConfinementRequired):
                return function(*args, **kwargs)
        finally:
            FORBIDS_USER_CODE.reset(token)
        return call_confined(call, *args, **kwargs)

    return call


def call_outside[**P, T](function: Callable[P, T], *args: P.args, **kwargs: P.kwargs) -> T:
    """Call one of the testbed's functions on the real file system, through the parent if this process is confined."""
    if PROCESS.ask_parent is None:
        return function(*args, **kwargs)
    return cast(T, PROCESS.ask_parent("call", partial(function, *args, **kwargs)))


def call_unconfined[**P, T](function: Callable[P, T], *args: P.args, **kwargs: P.kwargs) -> T:
    """Call a function in this process, even from a function that `confine_user_code` decorates."""
    context = copy_context()
    context.run(FORBIDS_USER_CODE.set, False)
    return context.run(function, *args, **kwargs)


def call_confined[**P, T](function: Callable[P, T], *args: P.args, **kwargs: P.kwargs) -> T:
    """Call a function in a confined process, and pass on its result, exception, output and log.

    The function, its arguments and its result must be picklable. The network and the testbed's cache remain usable.

    Raises:
        UserError: If the process ends or times out without a result.
    """
    call = partial(function, *args, **kwargs)
    if PROCESS.ask_parent:  # overlays cannot be stacked at will
        return cast(T, PROCESS.ask_parent("call", partial(call_confined, call)))
    command = []
    if not _can_fork():
        start = f"import sys; sys.path[:] = {list(map(str, sys.path))!r}; from {_CHILD} import serve"
        command = [sys.executable, "-c", f"{start}; serve(int(sys.argv.pop()))"]
    outputs = (_make_writer(sys.stdout), _make_writer(sys.stderr))
    ending = call_unconfined(_try_job, Job(partial(_send_outcome, call), outputs, CALL_TIMEOUT, command))
    if ending is None:
        return call_unconfined(call)
    if not ending.outcome:
        cause = "timed out" if ending.timed_out else f"ended Python with exit code {ending.returncode}"
        raise UserError(f"custom code {cause} while it was checked; run its file with python to find the cause")
    return cast(T, unpack_outcome(ending.outcome))


def _can_fork() -> bool:
    """Return whether a fork is safe. A child cannot use a GPU after PyTorch has looked for one in its parent."""
    may_use_gpu = "torch" in sys.modules and _has_gpu()
    return PROCESS.can_fork and not may_use_gpu


def _has_gpu() -> bool:
    return any(map(os.path.exists, _GPU_DEVICES))


def _share_torch(event: str, args: tuple[Any, ...]) -> None:
    """Audit hook that leaves the import of PyTorch to the parent, so that later calls need not repeat it."""
    if event == "import" and args[0] == "torch" and PROCESS.ask_parent:
        PROCESS.ask_parent("preload", "torch")


def _make_writer(stream: TextIO) -> Callable[[bytes], None]:
    """Return a function that writes to a stream, which has no descriptor in a notebook."""
    decoder = codecs.getincrementaldecoder("utf-8")("replace")

    def write(data: bytes) -> None:
        stream.write(decoder.decode(data))
        stream.flush()

    return write


def _send_outcome(call: Callable[[], object]) -> None:
    """Make a call in the confined process."""
    assert PROCESS.ask_parent is not None
    open_stream = partial(open, mode="w", buffering=1, encoding="utf-8", errors="backslashreplace", closefd=False)
    sys.stdout = open_stream(1)
    sys.stderr = open_stream(2)
    queue: Any = SimpleNamespace(put_nowait=partial(PROCESS.ask_parent, "log"))
    logger = logging.getLogger("testbed")
    logger.handlers = [logging.handlers.QueueHandler(queue)]
    logger.propagate = False
    logger.setLevel(logging.DEBUG)
    if torch := sys.modules.get("torch"):
        torch.set_num_threads(1)  # OpenMP's threads do not survive a fork
    elif PROCESS.can_fork and not _has_gpu():
        sys.addaudithook(_share_torch)
    PROCESS.ask_parent("finish", pack_outcome(call))


def run_confined(
    module: str, arguments: Sequence[str] = (), *, timeout: float, input: bytes = b"",
    env: Mapping[str, str] | None = None, cwd: Path | None = None, offline: bool = False, max_written_bytes: int = 0,
    fork: bool = False,
) -> ModuleResult:  # fmt: skip
    """Run `python -m module` in confinement, and capture its output.

    Args:
        module: One of the testbed's modules.
        arguments: Its command line.
        timeout: Seconds after which it is killed.
        input: Its standard input.
        env: Its environment.
        cwd: Its working directory, from which it then imports nothing.
        offline: Whether the network, Unix sockets and the testbed's cache are out of its reach.
        max_written_bytes: Total size of the discarded files to return, the smallest first.
        fork: Whether a fork of this process may replace the new interpreter. `env` and `cwd` then do not apply.
    """
    if is_confined():
        return call_outside(
            run_confined, module, arguments, timeout=timeout, input=input, env=env, cwd=cwd, offline=offline,
            max_written_bytes=max_written_bytes,
        )  # fmt: skip
    stdout = bytearray()
    stderr = bytearray()
    command = [] if fork and _can_fork() else _build_command(_CHILD, [module], cwd)
    job = Job(
        partial(_run_module, module, arguments), (stdout.extend, stderr.extend), timeout, command,
        input, env, cwd, offline, max_written_bytes, on_restart=stdout.clear,
    )  # fmt: skip
    ending = call_unconfined(_try_job, job)
    if ending is None:
        return run_unconfined(module, arguments, timeout=timeout, input=input, env=env, cwd=cwd)
    errors = stderr.decode(errors="replace")
    return ModuleResult(ending.returncode, bytes(stdout), errors, ending.timed_out, ending.written, is_confined=True)


def _run_module(module: str, arguments: Sequence[str]) -> None:
    sys.argv[1:] = arguments
    runpy.run_module(module, run_name="__main__", alter_sys=True)


def _build_command(module: str, arguments: Sequence[str], cwd: Path | None) -> list[str]:
    options = ["-B", "-P"] if cwd else []
    return [sys.executable, *options, "-m", module, *arguments]


def run_unconfined(
    module: str, arguments: Sequence[str] = (), *, timeout: float, input: bytes = b"",
    env: Mapping[str, str] | None = None, cwd: Path | None = None,
) -> ModuleResult:  # fmt: skip
    """Run `python -m module` in an ordinary subprocess, and then kill its process group. See `run_confined`."""
    environment = {**(env or os.environ), SWITCH: "0"}  # the module need not try to confine its own calls
    timed_out = False
    # A process that stays behind would keep pipes open.
    with TemporaryFile() as stdout, TemporaryFile() as stderr:
        process = subprocess.Popen(
            _build_command(module, arguments, cwd), stdin=subprocess.PIPE, stdout=stdout, stderr=stderr,
            env=environment, cwd=cwd, start_new_session=True,
        )  # fmt: skip
        try:
            process.communicate(input, timeout)
        except subprocess.TimeoutExpired:
            timed_out = True
        except KeyboardInterrupt:
            process.send_signal(signal.SIGINT)  # it may delete an incomplete download
            with suppress(subprocess.TimeoutExpired):
                process.wait(INTERRUPT_TIMEOUT)
            raise
        finally:
            with suppress(ProcessLookupError, PermissionError):  # the group is empty
                os.killpg(process.pid, signal.SIGKILL)
            process.wait()
        stdout.seek(0)
        stderr.seek(0)
        return ModuleResult(process.returncode, stdout.read(), stderr.read().decode(errors="replace"), timed_out)
