"""Where things lie: the project's own files, and the user's cache folder.

Needs nothing but Python, as the kernel is built where nothing else is installed.
"""

from __future__ import annotations

import os
import pwd
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from pathlib import Path

PACKAGE = Path(__file__).resolve().parent
IMPORTED_FROM = PACKAGE.parent
"""The folder in which Python finds this package: a checkout, or site-packages."""
SHIPPED = PACKAGE / "shipped"
"""What an installed package has in the place of a checkout's folders."""
PROJECT = SHIPPED if SHIPPED.is_dir() else IMPORTED_FROM
"""The folder that holds the three below."""
ALGORITHMS, NETWORKS, EXPERIMENTS = (PROJECT / name for name in ("algorithms", "topologies", "experiments"))

SETUP = "testbed kernel build"
"""The command that builds the guests' kernel, after installing what that and networks need of the distribution.

It works in any folder, also where there is no Makefile."""


def cache_folder() -> Path:
    """`$XDG_CACHE_HOME/wan-testbed`, by default `~/.cache/wan-testbed`, for what can be made again; it may not exist.

    The variable counts only if it is an absolute path, as its specification says.
    """
    named = os.environ.get("XDG_CACHE_HOME", "")
    root = Path(named) if os.path.isabs(named) else home() / ".cache"
    return root / "wan-testbed"


def home() -> Path:
    """The home of whoever typed the command, also under `sudo`."""
    if (number := _caller()) is not None:
        with suppress(KeyError):
            return Path(pwd.getpwuid(number).pw_dir)
    return Path.home()


def _caller() -> int | None:
    """The user id behind `sudo`; None if this is not root on somebody else's behalf."""
    number = os.environ.get("SUDO_UID", "")
    return int(number) if os.geteuid() == 0 and number.isdigit() and number != "0" else None


@contextmanager
def owned_by_caller(*folders: Path) -> Iterator[None]:
    """Under `sudo`, give what the body writes there to the user behind it, who could not go on with it otherwise.

    The same for byte code of the project.
    """
    made = [place for folder in folders for place in (folder, *folder.parents) if not place.exists()]
    try:
        yield
    finally:
        if (owner := _caller()) is not None:
            code = [place for part in (PACKAGE, ALGORITHMS) for place in part.rglob("__pycache__")]
            for folder in (*sorted(made, key=lambda place: len(place.parts)), *folders, *code):
                _give(folder, owner, int(os.environ.get("SUDO_GID", "-1")))


def _give(folder: Path, owner: int, group: int) -> None:
    """Only what lies in a folder of theirs: elsewhere root may mean what it does."""
    if not folder.exists() or folder.absolute().parent.stat().st_uid != owner:
        return
    for path in (folder, *folder.rglob("*")):
        with suppress(FileNotFoundError):
            if path.lstat().st_uid == 0:
                os.lchown(path, owner, group)
