"""Locations of the project's files and the user's cache.

This module uses only the standard library, because the kernel build imports it before dependencies are installed.
"""

import os
import pwd
import shlex
import shutil
import sys
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from pathlib import Path

PACKAGE = Path(__file__).resolve().parent
IMPORT_ROOT = PACKAGE.parent
"""The directory that contains the package: a checkout or site-packages."""
SHIPPED = PACKAGE / "shipped"
"""The directory of built-in algorithms, topologies and experiments in an installed package."""
PROJECT = SHIPPED if SHIPPED.is_dir() else IMPORT_ROOT
"""The parent directory of `ALGORITHMS`, `NETWORKS` and `EXPERIMENTS`."""
ALGORITHMS, NETWORKS, EXPERIMENTS = (PROJECT / name for name in ("algorithms", "topologies", "experiments"))

SETUP_COMMAND = "testbed kernel build"
"""The command that installs the build dependencies and builds the guest kernel. It does not require a checkout."""


def path_exists(path: Path) -> bool:
    """Return whether a path exists. Unlike `Path.exists`, raise `OSError` if that is unknown, as without permission."""
    try:
        path.stat()
    except FileNotFoundError, NotADirectoryError:
        return False
    return True


def format_command(*arguments: str, program: str = "testbed") -> str:
    """Return a command for the user's shell. If `testbed` was started by its path, the program has that directory.

    A command that is stored or published must not depend on the installation, so it needs `strip_installation`.
    """
    started = sys.argv[0] if sys.argv else ""
    if os.path.basename(started) == "testbed" and started not in ("testbed", shutil.which("testbed")):
        program = shutil.which(os.path.join(os.path.dirname(started), program)) or program
    return shlex.join([program, *arguments])


def strip_installation(command: str) -> str:
    """Return a command from `format_command` with plain `testbed`, for text that is stored or shared."""
    return command.replace(format_command(), "testbed", 1)


def list_templates() -> dict[str, Path]:
    """Return the experiment files that `testbed new experiment` can copy, by name."""
    paths = [path for path in sorted(EXPERIMENTS.glob("*.yaml")) if b"\nnetwork:" in path.read_bytes()]
    return {"template": PACKAGE / "commands" / "templates" / "experiment.yaml"} | {path.stem: path for path in paths}


def list_custom_templates() -> dict[str, Path]:
    """Return the templates that come with their own data or code, by name."""
    return {path.stem: path for path in sorted(EXPERIMENTS.glob("custom/*.yaml"))}


def get_cache_dir() -> Path:
    """Return `$XDG_CACHE_HOME/wan-testbed` (default: `~/.cache/wan-testbed`), which may not exist.

    A relative `XDG_CACHE_HOME` is ignored, as the XDG specification requires.
    """
    cache_home = os.environ.get("XDG_CACHE_HOME", "")
    root = Path(cache_home) if os.path.isabs(cache_home) else get_home_dir() / ".cache"
    return root / "wan-testbed"


def get_home_dir() -> Path:
    """Return the home directory of the invoking user, including under `sudo`."""
    if (uid := _get_sudo_uid()) is not None:
        with suppress(KeyError):
            return Path(pwd.getpwuid(uid).pw_dir)
    return Path.home()


def _get_sudo_uid() -> int | None:
    """Return the UID of the user who invoked `sudo`, or None if not running under `sudo`."""
    uid = os.environ.get("SUDO_UID", "")
    return int(uid) if os.geteuid() == 0 and uid.isdigit() and uid != "0" else None


@contextmanager
def restore_ownership(*folders: Path) -> Iterator[None]:
    """Under `sudo`, chown `folders` and the project's bytecode to the invoking user when the block exits."""
    missing = [path for folder in folders for path in (folder, *folder.parents) if not path.exists()]
    try:
        yield
    finally:
        if (owner := _get_sudo_uid()) is not None:
            pycache_dirs = [path for root in (PACKAGE, ALGORITHMS) for path in root.rglob("__pycache__")]
            for folder in (*sorted(missing, key=lambda path: len(path.parts)), *folders, *pycache_dirs):
                _chown_tree(folder, owner, int(os.environ.get("SUDO_GID", "-1")))


def _chown_tree(folder: Path, owner: int, group: int) -> None:
    """Recursively chown the root-owned files in `folder`, provided that `owner` owns its parent."""
    if not folder.exists() or folder.absolute().parent.stat().st_uid != owner:
        return
    for path in (folder, *folder.rglob("*")):
        with suppress(FileNotFoundError):
            if path.lstat().st_uid == 0:
                os.lchown(path, owner, group)
