"""Reading selected files from a folder or an archive. Nothing is unpacked to disk."""

from __future__ import annotations

import lzma
import os
import tarfile
import zipfile
import zlib
from collections.abc import Callable, Collection, Iterator
from pathlib import Path, PurePosixPath

_UNREADABLE = (
    OSError, EOFError, tarfile.TarError, zipfile.BadZipFile, zlib.error, lzma.LZMAError,
    RuntimeError, NotImplementedError, KeyError,  # encrypted archive, unknown compression, broken link
)  # fmt: skip


def files_in(place: Path, wanted: Callable[[PurePosixPath], bool]) -> dict[PurePosixPath, bytes]:
    """Read the files with `wanted` paths from a folder, a tar archive (compressed or not) or a zip archive.

    ValueError if it cannot be read.
    """
    try:
        return {path: read() for path, read in _files(place) if wanted(path)}
    except _UNREADABLE as error:
        why = (error.strerror if isinstance(error, OSError) else None) or str(error)
        raise ValueError(f"it cannot be read ({why})") from None


def files_named(place: Path, names: Collection[str]) -> dict[str, bytes]:
    """Read the files with the given names from any subfolder. ValueError if two files have the same name."""
    files: dict[str, bytes] = {}
    for path, content in files_in(place, lambda path: path.name in names).items():
        if path.name in files:
            raise ValueError(f"it holds more than one {path.name}")
        files[path.name] = content
    return files


def _files(place: Path) -> Iterator[tuple[PurePosixPath, Callable[[], bytes]]]:
    if place.is_dir():
        for folder, _, names in os.walk(place):
            for name in names:
                path = Path(folder, name)
                yield PurePosixPath(path.relative_to(place)), path.read_bytes
    elif not place.is_file():
        raise ValueError("it is neither a folder nor a file")
    elif zipfile.is_zipfile(place):
        with zipfile.ZipFile(place) as archive:
            for entry in archive.infolist():
                yield PurePosixPath(entry.filename), lambda entry=entry: archive.read(entry)  # type: ignore[misc]
    elif tarfile.is_tarfile(place):
        with tarfile.open(place) as packed:
            for member in packed:
                if (file := packed.extractfile(member)) is not None:
                    yield PurePosixPath(member.name), file.read
    else:
        raise ValueError("it is neither a folder nor a tar or zip archive")
