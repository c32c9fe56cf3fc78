"""Detection of symbolic links that leave a results directory.

Archives and repositories preserve links, so received results can point at any of the user's files. A directory is
checked once, before anything in it is opened. This also covers the libraries that open files themselves.

The check does not protect a directory that somebody else changes while a command runs.
"""

import os
from collections.abc import Iterable, Iterator
from pathlib import Path

from testbed.errors import UserError
from testbed.record.annotations.files import SHARED_FILES

SWEEP_FILES = (*SHARED_FILES, "sweep.csv", "link_speed.md")
"""Files in the directory of a sweep that are read together with its configurations."""
WANDB_LOG = "wandb/*run-*/logs/debug-core.log"
"""Pattern of the link that each W&B export makes to W&B's cache. The testbed never opens it."""


class ExternalLinkError(UserError):
    """Results contain a symbolic link that leaves them."""


def check_symlinks(directory: Path) -> None:
    """Check the directory of an experiment, a sweep or a configuration, which may itself be a link or not exist.

    Raises:
        ExternalLinkError: If a link in it leaves the experiment or sweep.
    """
    root = Path(os.path.realpath(directory))
    shared = [root.parent / name for name in SWEEP_FILES]
    if "=" in root.name and any(map(os.path.lexists, shared)):  # a configuration belongs to its sweep
        root = root.parent
        check_paths(filter(os.path.islink, shared), root)
    check_paths(_find_symlinks(directory, root), root)


def check_paths(paths: Iterable[Path], root: Path) -> None:
    """Raise ExternalLinkError if a symbolic link takes any of `paths` out of `root`."""
    external = sorted(path for path in paths if not is_inside(path, root))
    if not external:
        return
    name = os.fsencode(external[0]).decode(errors="replace")  # pages cannot contain invalid UTF-8
    problem = f"{name} leaves the results through a symbolic link"
    if len(external) > 1:
        problem += f" ({len(external)} in total)"
    raise ExternalLinkError(f"{problem}; remove the link, or replace it with a copy")


def is_inside(path: Path, root: Path) -> bool:
    """Return whether a path, which need not exist, resolves to a location in `root`."""
    try:
        target = os.path.realpath(path, strict=True)
    except FileNotFoundError, NotADirectoryError:
        target = os.path.realpath(path)  # writing would create it
    except OSError:  # the target is unknown, for example because of a loop
        return False
    return Path(target).is_relative_to(os.path.realpath(root))


def _find_symlinks(directory: Path, root: Path) -> Iterator[Path]:
    """Yield the links that can be reached from a directory without leaving `root`."""
    pending = [str(directory)]
    followed = {os.path.realpath(directory)}
    while pending:
        for entry in _list_entries(pending.pop()):
            if entry.is_dir(follow_symlinks=False):
                pending.append(entry.path)
            if not entry.is_symlink():
                continue
            link = Path(entry.path)
            is_directory = os.path.isdir(link)
            if is_directory or not link.match(WANDB_LOG):
                yield link
            target = os.path.realpath(link)
            if is_directory and target not in followed and is_inside(link, root):
                followed.add(target)
                pending.append(target)


def _list_entries(directory: str) -> list[os.DirEntry[str]]:
    try:
        return list(os.scandir(directory))
    except PermissionError:
        if os.access(directory, os.X_OK):  # its files could still be opened by name
            raise ExternalLinkError(f"{directory} cannot be checked for symbolic links; make it readable") from None
        return []
    except OSError:  # not created yet, or removed by a running command
        return []
