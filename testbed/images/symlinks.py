"""Paths in an image's folder: links lead from its root, as in a container, and never out of it.

With an empty root they are paths of this machine.
"""

from __future__ import annotations

import os

MOST_LINKS = 40
"""followed for one path, as in Linux."""


def inside(root: str, path: str) -> str:
    """Return where a path of the image is on this machine, all links followed. Parts of it need not exist.

    OSError if links lead in a circle.
    """
    here, links = root, 0
    waiting = path.split("/")[::-1]
    while waiting:
        part = waiting.pop()
        if part in ("", "."):
            continue
        if part == "..":
            here = root if here == root else os.path.dirname(here)
            continue
        try:
            target = os.readlink(f"{here}/{part}")
        except OSError:  # it is no link, or not there
            here = f"{here}/{part}"
            continue
        links += 1
        if links > MOST_LINKS:
            raise OSError(f"{path}: its links lead in a circle")
        if target.startswith("/"):
            here = root
        waiting += target.split("/")[::-1]
    return here


def which(root: str, program: str, path: str) -> str | None:
    """Return the path in the image of a program, given by its path there or by a name to be found in `path`."""
    folders = [""] if "/" in program else path.split(":")
    for file in (os.path.join(folder, program) for folder in folders):
        found = inside(root, file)
        if os.path.isfile(found) and os.access(found, os.X_OK):
            return file
    return None
