"""Advisory file locks, which some network file systems lack."""

import errno
import fcntl
import logging
import os
import tempfile
import time
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager, suppress
from pathlib import Path
from typing import IO, Any

from testbed.errors import UserError
from testbed.system.slurm import EXAMPLE_COMMAND, is_array_task

log = logging.getLogger(__name__)
_ENOTSUPP = 524
"""Linux's internal error number, which some file systems return."""
UNSUPPORTED = (errno.ENOSYS, errno.ENOLCK, errno.EOPNOTSUPP, errno.ENOTSUP, _ENOTSUPP)
"""Error numbers of `flock` on a file system without locks."""
MARKER_TIMEOUT = 600.0
"""Seconds to wait for a lock that is a marker file."""
_unlocked_dirs: set[Path] = set()


def lock_file(path: Path, *, blocking: bool = True) -> IO[bytes]:
    """Open or create a file and lock it exclusively, until it is closed or the process exits.

    On a file system without locks, it stays unlocked. Check `supports_locks` before deleting what others may use.

    Raises:
        BlockingIOError: If the file is already locked and `blocking` is false.
    """
    file = path.open("ab")
    try:
        acquire_lock(file, fcntl.LOCK_EX | (0 if blocking else fcntl.LOCK_NB))
    except BaseException:
        file.close()
        raise
    return file


def try_lock_file(path: Path) -> IO[bytes] | None:
    """Open or create a file for reading and appending, and lock it without waiting. Its holder may delete it.

    Returns:
        The file, or None if it is in use, cannot be written, or is on a file system without locks.
    """
    if not supports_locks(path.parent):
        return None
    with ExitStack() as stack, suppress(OSError):
        file = stack.enter_context(path.open("a+b"))
        fcntl.flock(file, fcntl.LOCK_EX | fcntl.LOCK_NB)
        if os.path.samestat(os.fstat(file.fileno()), path.stat()):  # the last holder may just have deleted it
            stack.pop_all()
            return file
    return None


def acquire_lock(file: IO[Any], operation: int) -> bool:
    """Call `flock`, and return whether the file system supports it. The first one that does not gets a warning.

    Raises:
        UserError: If it does not, and this is a task of a job array.
    """
    try:
        fcntl.flock(file, operation)
    except OSError as error:
        if error.errno not in UNSUPPORTED:
            raise
        _report_missing_locks(Path(file.name).parent)
        return False
    return True


def _report_missing_locks(directory: Path) -> None:
    problem = f"{directory}: the file system does not support locks (flock)"
    if is_array_task():
        risk = "the tasks of a job array could overwrite each other's files"
        raise UserError(f"{problem}, so {risk}; use one job instead: {EXAMPLE_COMMAND}") from None
    if not _unlocked_dirs:
        log.warning("%s; continuing without them, so run only one command at a time", problem)
    _unlocked_dirs.add(directory)


def supports_locks(directory: Path) -> bool:
    """Return False if a directory is known to be on a file system without locks."""
    try:
        with tempfile.TemporaryFile(dir=directory) as file:
            fcntl.flock(file, fcntl.LOCK_EX | fcntl.LOCK_NB)
    except OSError as error:
        return error.errno not in UNSUPPORTED
    return True


@contextmanager
def lock_run_file(path: Path) -> Iterator[None]:
    """Exclude the other processes of a run, on any file system.

    Without locks, a marker file serves as one. A killed process leaves it behind, but the run then starts afresh.

    Raises:
        TimeoutError: If another process does not remove its marker.
    """
    if supports_locks(path.parent):
        with lock_file(path):
            yield
        return
    marker = path.with_name(f".{path.name}.lock")
    deadline = time.monotonic() + MARKER_TIMEOUT
    while True:
        try:
            marker.touch(exist_ok=False)
            break
        except FileExistsError:
            if time.monotonic() > deadline:
                raise TimeoutError(f"another process has held {marker} for {MARKER_TIMEOUT:g} s") from None
            time.sleep(0.05)
    try:
        yield
    finally:
        marker.unlink(missing_ok=True)
