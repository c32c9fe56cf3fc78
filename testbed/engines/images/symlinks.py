"""Path resolution confined to a root filesystem, as under chroot(2).

An empty root resolves paths on the host.
"""

import os

MAX_SYMLINKS = 40
"""Maximum number of symbolic links followed per path, as in Linux."""


def resolve_in_root(root: str, path: str) -> str:
    """Resolve `path` within `root`, following symbolic links, and return the host path. The path need not exist.

    Raises:
        OSError: If there is a symbolic link loop.
    """
    resolved, num_links = root, 0
    pending = path.split("/")[::-1]
    while pending:
        part = pending.pop()
        if part in ("", "."):
            continue
        if part == "..":
            resolved = root if resolved == root else os.path.dirname(resolved)
            continue
        try:
            target = os.readlink(f"{resolved}/{part}")
        except OSError:  # missing, or not a symbolic link
            resolved = f"{resolved}/{part}"
            continue
        num_links += 1
        if num_links > MAX_SYMLINKS:
            raise OSError(f"{path}: too many levels of symbolic links")
        if target.startswith("/"):
            resolved = root
        pending += target.split("/")[::-1]
    return resolved


def which(root: str, program: str, path: str) -> str | None:
    """Return the in-image path of an executable, or None. Names without a slash are searched for in `path`."""
    search_dirs = [""] if "/" in program else path.split(":")
    for file in (os.path.join(directory, program) for directory in search_dirs):
        resolved = resolve_in_root(root, file)
        if os.path.isfile(resolved) and os.access(resolved, os.X_OK):
            return file
    return None
