"""Put an image's layers on each other. Each is a tar archive of what it adds, and of marks for what it hides.

What is written stays below the image's root, whatever names and links an archive contains. The owner may read and write
everything, and no file runs as another user. Devices are left out, since a container gets its own.
"""

from __future__ import annotations

import os
import shutil
import tarfile
from collections.abc import Iterator
from pathlib import Path
from typing import Protocol

from testbed.images.symlinks import inside

HIDDEN = ".wh."
"""Begins the name of a mark. The rest is that of a file or folder which lower layers have, and this image has not."""
OPAQUE = ".wh..wh..opq"
"""Marks a folder of which nothing is left that lower layers have in it."""
AT_ONCE = 1 << 20
LATEST = 1 << 33
"""seconds; file systems know no later time."""


class Readable(Protocol):
    """A stream that is only read, from its start to its end."""

    def read(self, size: int, /) -> bytes: ...


def add_layer(root: Path, layer: Readable) -> Iterator[None]:
    """Put a layer on what is in the folder `root`, an entry at each step. OSError or TarError if that fails."""
    adding = _Adding(str(root))
    with tarfile.open(fileobj=layer, mode="r|", bufsize=AT_ONCE) as archive:  # type: ignore[call-overload]
        for member in archive:
            adding.add(member, archive)
            yield


class _Adding:
    """A layer that is being added."""

    def __init__(self, root: str) -> None:
        self._root = root
        self._new = {root}
        """Paths of this layer, which its marks do not hide."""

    def add(self, member: tarfile.TarInfo, archive: tarfile.TarFile) -> None:
        folder, name = self._place(member.name)
        if not name:  # the root itself
            return
        os.makedirs(folder, exist_ok=True)
        path = f"{folder}/{name}"
        if name == OPAQUE:
            for entry in os.listdir(folder):
                self._hide(f"{folder}/{entry}")
        elif name.startswith(HIDDEN):
            hidden = name.removeprefix(HIDDEN)
            if hidden not in ("", ".", "..") and not hidden.startswith(HIDDEN):  # others are notes of the tool's own
                self._hide(f"{folder}/{hidden}")
        elif member.isdir() or member.isreg() or member.issym() or member.islnk():
            self._note(path)
            self._write(member, archive, path)

    def _place(self, name: str) -> tuple[str, str]:
        """Return the folder on this machine that an entry belongs in, and its name there."""
        parent, _, last = os.path.normpath("/" + name.lstrip("/")).rpartition("/")
        return inside(self._root, parent), last

    def _note(self, path: str) -> None:
        while path not in self._new:
            self._new.add(path)
            path = os.path.dirname(path)

    def _write(self, member: tarfile.TarInfo, archive: tarfile.TarFile, path: str) -> None:
        if not (member.isdir() and _is_folder(path)):
            _remove(path)
        if member.isdir():
            os.makedirs(path, exist_ok=True)
            os.chmod(path, member.mode & 0o1777 | 0o700)
        elif member.issym():
            os.symlink(member.linkname, path)
        elif member.islnk():
            os.link("/".join(self._place(member.linkname)), path, follow_symlinks=False)
        else:
            source = archive.extractfile(member)
            assert source is not None
            with open(path, "xb") as file:
                shutil.copyfileobj(source, file, AT_ONCE)
                os.fchmod(file.fileno(), member.mode & 0o777 | 0o600)
            changed = min(max(member.mtime, 0), LATEST)  # by which Python knows whether its byte code is up to date
            os.utime(path, (changed, changed))

    def _hide(self, path: str) -> None:
        """Remove what lower layers have at a path."""
        if path not in self._new:
            _remove(path)
        elif _is_folder(path):
            for entry in os.listdir(path):
                self._hide(f"{path}/{entry}")


def _is_folder(path: str) -> bool:
    return os.path.isdir(path) and not os.path.islink(path)


def _remove(path: str) -> None:
    if _is_folder(path):
        shutil.rmtree(path)
    elif os.path.lexists(path):
        os.unlink(path)
