"""Private temporary folders of runs: where they are created, and which of them are abandoned.

A folder belongs to the process that holds the lock on the file `owner` in it. A killed process holds no lock, so the
next command can tell that the folder, and everything that refers to it, is abandoned.
"""

from __future__ import annotations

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
from typing import IO

from testbed.errors import UserError
from testbed.paths import IMPORTED_FROM

PREFIX = "wan-testbed-run-"
"""Of folders that are already locked. While one is being created, its name begins with a dot."""
OWNER = "owner"
YOUNG = 60.0
"""seconds; a folder with a dot that is younger than this may not be locked yet."""
ATTEMPTS, PAUSE = 5, 0.05
"""How often deleting is tried, and the seconds between attempts."""


class NoPlaceForGuests(UserError):
    """No temporary folder is fit for guests, which run programs from it."""


def temporary_roots() -> list[Path]:
    """Return the folders in which private folders may be created, the best first."""
    folders = (os.environ.get("TMPDIR"), "/dev/shm", tempfile.gettempdir(), os.path.expanduser("~/.cache"))
    return [Path(folder).absolute() for folder in dict.fromkeys(folders) if folder]


def temporary_root() -> Path:
    """Return the folder for guests' memory. It has to allow executable mappings, which some mounts forbid."""
    for folder in temporary_roots():
        if os.access(folder, os.W_OK) and not os.statvfs(folder).f_flag & os.ST_NOEXEC:
            return folder
    raise NoPlaceForGuests("every temporary folder is mounted noexec; set TMPDIR to one that is not")


def refuse_spaces(kernel: Path) -> None:
    """Raise NoPlaceForGuests if a path on the guest kernel's command line has a space, which would split it."""
    for path in (kernel, IMPORTED_FROM, Path(sys.executable), temporary_root()):
        if any(letter.isspace() for letter in str(path)):
            raise NoPlaceForGuests(f"{path} contains a space, which a guest's command line cannot hold; move it")


class PrivateFolder:
    """A new folder that this process owns until `remove`."""

    def __init__(self) -> None:
        folder = Path(tempfile.mkdtemp(prefix=f".{PREFIX}", dir=temporary_root()))
        self._owner: IO[bytes] = (folder / OWNER).open("wb")
        fcntl.flock(self._owner, fcntl.LOCK_EX)
        self.path = folder.rename(folder.with_name(folder.name[1:]))

    def remove(self) -> None:
        """Delete it and everything in it."""
        with suppress(OSError):  # the next command removes what is left of it
            erase(self.path)
        self._owner.close()


def erase(folder: Path) -> None:
    """Delete a private folder. OSError if something is mounted in it, which is left alone, or cannot be deleted."""
    for attempt in range(ATTEMPTS):
        if not folder.exists():
            return
        if mounted := mounts_below(folder):
            raise OSError(errno.EBUSY, f"{mounted[0]} is mounted in it")
        try:
            _delete(folder)
        except OSError:  # a process that is about to end may still move files there
            if attempt == ATTEMPTS - 1:
                raise
            time.sleep(PAUSE)


def _delete(folder: Path) -> None:
    """Delete the lock file last, so that an interrupted deletion leaves a folder that is known to be abandoned."""
    for entry in folder.iterdir():
        if entry.is_dir() and not entry.is_symlink():
            shutil.rmtree(entry)
        elif entry.name != OWNER:
            entry.unlink()
    (folder / OWNER).unlink(missing_ok=True)
    folder.rmdir()


def mounts_below(folder: Path) -> list[str]:
    """Return the mount points inside the folder, the innermost first."""
    escaped = [line.split()[4] for line in Path("/proc/self/mountinfo").read_text().splitlines()]
    paths = [re.sub(r"\\(\d{3})", lambda octal: chr(int(octal[1], 8)), path) for path in escaped]
    return sorted((path for path in paths if path.startswith(f"{folder.resolve()}/")), reverse=True)


def is_held(folder: Path) -> bool:
    """Whether the process that owns a private folder is alive. Another user's folder always counts as held."""
    try:
        with (folder / OWNER).open("rb") as owner:
            fcntl.flock(owner, fcntl.LOCK_SH | fcntl.LOCK_NB)
    except FileNotFoundError:
        return False
    except OSError:
        return True
    return False


def abandoned() -> list[Path]:
    """Return this user's private folders whose owning process is gone."""
    return [path for root in temporary_roots() for path in _private(root) if not is_held(path)]


def _private(root: Path) -> Iterator[Path]:
    """Yield this user's private folders in `root` that should be locked by now."""
    for path in [*root.glob(f"{PREFIX}*"), *root.glob(f".{PREFIX}*")]:
        with suppress(FileNotFoundError):  # deleted meanwhile
            status = path.lstat()  # anybody can leave a symbolic link to another folder
            ours = stat.S_ISDIR(status.st_mode) and status.st_uid == os.getuid()
            if ours and (path.name[0] != "." or time.time() - status.st_mtime > YOUNG):
                yield path
