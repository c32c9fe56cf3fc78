"""Temporary per-run working directories.

The owning process locks the file `owner` in each directory. The lock is released when the process dies, so an unlocked
directory is orphaned, along with any resources that refer to it.
"""

import errno
import fcntl
import os
import re
import shutil
import stat
import sys
import tempfile
import time
from collections.abc import Iterator
from contextlib import suppress
from pathlib import Path

from testbed.errors import UserError
from testbed.paths import IMPORT_ROOT
from testbed.system.locks import lock_file

WORKDIR_PREFIX = "wan-testbed-run-"
"""Name prefix of working directories. It is preceded by a dot until the directory is locked."""
LOCK_FILE = "owner"
LOCK_GRACE_PERIOD = 60.0
"""Seconds for which a new directory may remain unlocked."""
MAX_ATTEMPTS, RETRY_DELAY = 5, 0.05
"""Number of deletion attempts, and seconds between them."""
MAX_SOCKET_PATH = 107 if sys.platform == "linux" else 103
"""Maximum length of a Unix socket's path, in bytes."""


class GuestPathError(UserError):
    """A path is unsuitable for booting guests."""

    def __init__(self, cause: str, hint: str) -> None:
        super().__init__(cause, hint)
        self.cause, self.hint = cause, hint

    def __str__(self) -> str:
        return f"{self.cause}; {self.hint}"


def list_temp_roots() -> list[Path]:
    """Return the candidate parents of working directories, in order of preference."""
    roots = (os.environ.get("TMPDIR"), "/dev/shm", tempfile.gettempdir(), os.path.expanduser("~/.cache"))
    return [Path(root).absolute() for root in dict.fromkeys(roots) if root]


def find_temp_root() -> Path:
    """Return the first writable temporary directory that allows executable mappings, which guest memory requires."""
    for root in list_temp_roots():
        if os.access(root, os.W_OK) and not os.statvfs(root).f_flag & os.ST_NOEXEC:
            return root
    raise GuestPathError("every temporary directory is mounted noexec", "set TMPDIR to one that is not")


def find_socket_root(relative_path: str) -> Path:
    """Return a writable temporary directory whose path is short enough for a Unix socket.

    Args:
        relative_path: An example of the socket's path within the directory.

    Raises:
        UserError: If there is none.
    """
    max_length = MAX_SOCKET_PATH - len(os.fsencode(f"/{relative_path}"))
    for root in (Path(tempfile.gettempdir()), *list_temp_roots()):
        if len(os.fsencode(root)) <= max_length and os.access(root, os.W_OK):
            return root
    cause = f"{tempfile.gettempdir()} is too long for a Unix socket"
    raise UserError(f"{cause}; set TMPDIR to a directory whose path has at most {max_length} bytes")


def validate_guest_paths(kernel: Path) -> None:
    """Raise GuestPathError if a path on the guest kernel command line contains whitespace."""
    for path in (kernel, IMPORT_ROOT, Path(sys.executable), find_temp_root()):
        if any(char.isspace() for char in str(path)):
            raise GuestPathError(f"{path} contains a space, which the kernel command line forbids", "move it")


class WorkDir:
    """A temporary directory that stays locked by this process until it is removed."""

    def __init__(self) -> None:
        workdir = Path(tempfile.mkdtemp(prefix=f".{WORKDIR_PREFIX}", dir=find_temp_root()))
        self._owner = lock_file(workdir / LOCK_FILE)
        self.path = workdir.rename(workdir.with_name(workdir.name[1:]))

    def remove(self) -> None:
        """Delete the directory and release its lock."""
        with suppress(OSError):  # the next command retries the cleanup
            remove_workdir(self.path)
        self._owner.close()


def remove_workdir(workdir: Path) -> None:
    """Delete a working directory.

    Raises:
        OSError: If the directory contains a mount point or cannot be deleted.
    """
    for attempt in range(MAX_ATTEMPTS):
        if not workdir.exists():
            return
        if mounts := find_mounts(workdir):
            raise OSError(errno.EBUSY, f"directory contains mount point {mounts[0]}")
        try:
            _delete(workdir)
        except OSError:  # an exiting process may still be adding files
            if attempt == MAX_ATTEMPTS - 1:
                raise
            time.sleep(RETRY_DELAY)


def _delete(workdir: Path) -> None:
    """Delete a directory, lock file last, so that an interrupted deletion leaves a recognisable orphan."""
    for entry in workdir.iterdir():
        if entry.is_dir() and not entry.is_symlink():
            shutil.rmtree(entry)
        elif entry.name != LOCK_FILE:
            entry.unlink()
    (workdir / LOCK_FILE).unlink(missing_ok=True)
    workdir.rmdir()


def find_mounts(workdir: Path) -> list[str]:
    """Return the mount points below a directory, deepest first."""
    mountinfo = Path("/proc/self/mountinfo")
    escaped = [line.split()[4] for line in mountinfo.read_text().splitlines()] if mountinfo.exists() else []
    paths = [re.sub(r"\\(\d{3})", lambda octal: chr(int(octal[1], 8)), path) for path in escaped]
    return sorted((path for path in paths if path.startswith(f"{workdir.resolve()}/")), reverse=True)


def is_locked(workdir: Path) -> bool:
    """Return whether a working directory is in use. Directories owned by other users are treated as locked."""
    try:
        with (workdir / LOCK_FILE).open("rb") as lock:
            fcntl.flock(lock, fcntl.LOCK_SH | fcntl.LOCK_NB)
    except FileNotFoundError:
        return False
    except OSError:
        return True
    return False


def find_orphaned_workdirs() -> list[Path]:
    """Return the current user's working directories whose owner has died."""
    return [path for root in list_temp_roots() for path in _list_workdirs(root) if not is_locked(path)]


def _list_workdirs(root: Path) -> Iterator[Path]:
    """Yield the current user's working directories in `root`, except those still being created."""
    adopted = [lock.parent for lock in root.glob(f"pymp-*/{LOCK_FILE}")]  # the socket directories of fork servers
    for path in [*root.glob(f"{WORKDIR_PREFIX}*"), *root.glob(f".{WORKDIR_PREFIX}*"), *adopted]:
        with suppress(FileNotFoundError):  # deleted concurrently
            status = path.lstat()  # do not follow symlinks, which any user can create
            owned = stat.S_ISDIR(status.st_mode) and status.st_uid == os.getuid()
            if owned and (path.name[0] != "." or time.time() - status.st_mtime > LOCK_GRACE_PERIOD):
                yield path
