"""Application of OCI layer changesets, including whiteouts.

Writes are confined to the root filesystem regardless of the paths and links in a layer. All files are made readable and
writable by the owner, and setuid and setgid bits are cleared. Device nodes are skipped, because /dev is set up at run
time.
"""

import os
import shutil
import tarfile
from collections.abc import Iterator
from pathlib import Path
from typing import Protocol

from testbed.engines.images.symlinks import resolve_in_root

WHITEOUT_PREFIX = ".wh."
"""Prefix of a whiteout file, which deletes the named entry from lower layers."""
OPAQUE_WHITEOUT = ".wh..wh..opq"
"""Name of an opaque whiteout, which hides all lower-layer entries of its directory."""
CHUNK_SIZE = 1 << 20
MAX_MTIME = 1 << 33
"""Upper bound on modification times in seconds, to stay within filesystem limits."""


class Readable(Protocol):
    """A sequentially readable byte stream."""

    def read(self, size: int, /) -> bytes: ...


def apply_layer(root: Path, layer: Readable) -> Iterator[None]:
    """Apply a layer to the directory `root`, yielding after each entry.

    Raises:
        OSError: If an entry cannot be written.
        TarError: If the layer is malformed.
    """
    extractor = _LayerExtractor(str(root))
    with tarfile.open(fileobj=layer, mode="r|", bufsize=CHUNK_SIZE) as archive:  # type: ignore[call-overload]
        for member in archive:
            extractor.add(member, archive)
            yield


class _LayerExtractor:
    """Extractor for the entries of one layer."""

    def __init__(self, root: str) -> None:
        self._root = root
        self._added = {root}
        """Paths added by this layer, to which its whiteouts do not apply."""

    def add(self, member: tarfile.TarInfo, archive: tarfile.TarFile) -> None:
        parent, name = self._resolve(member.name)
        if not name:  # the root itself
            return
        os.makedirs(parent, exist_ok=True)
        path = f"{parent}/{name}"
        if name == OPAQUE_WHITEOUT:
            for entry in os.listdir(parent):
                self._apply_whiteout(f"{parent}/{entry}")
        elif name.startswith(WHITEOUT_PREFIX):
            target = name.removeprefix(WHITEOUT_PREFIX)
            if target not in ("", ".", "..") and not target.startswith(WHITEOUT_PREFIX):  # .wh..wh.* is tool metadata
                self._apply_whiteout(f"{parent}/{target}")
        elif member.isdir() or member.isreg() or member.issym() or member.islnk():
            self._mark_added(path)
            self._write(member, archive, path)

    def _resolve(self, name: str) -> tuple[str, str]:
        """Return the host directory and base name of an entry."""
        parent, _, basename = os.path.normpath("/" + name.lstrip("/")).rpartition("/")
        return resolve_in_root(self._root, parent), basename

    def _mark_added(self, path: str) -> None:
        while path not in self._added:
            self._added.add(path)
            path = os.path.dirname(path)

    def _write(self, member: tarfile.TarInfo, archive: tarfile.TarFile, path: str) -> None:
        if not (member.isdir() and _is_real_dir(path)):
            _remove(path)
        if member.isdir():
            os.makedirs(path, exist_ok=True)
            os.chmod(path, member.mode & 0o1777 | 0o700)
        elif member.issym():
            os.symlink(member.linkname, path)
        elif member.islnk():
            os.link("/".join(self._resolve(member.linkname)), path, follow_symlinks=False)
        else:
            source = archive.extractfile(member)
            assert source is not None
            with open(path, "xb") as file:
                shutil.copyfileobj(source, file, CHUNK_SIZE)
                os.fchmod(file.fileno(), member.mode & 0o777 | 0o600)
            mtime = min(max(member.mtime, 0), MAX_MTIME)  # Python validates cached bytecode by mtime
            os.utime(path, (mtime, mtime))

    def _apply_whiteout(self, path: str) -> None:
        """Remove lower-layer content at `path`."""
        if path not in self._added:
            _remove(path)
        elif _is_real_dir(path):
            for entry in os.listdir(path):
                self._apply_whiteout(f"{path}/{entry}")


def _is_real_dir(path: str) -> bool:
    return os.path.isdir(path) and not os.path.islink(path)


def _remove(path: str) -> None:
    if _is_real_dir(path):
        shutil.rmtree(path)
    elif os.path.lexists(path):
        os.unlink(path)
