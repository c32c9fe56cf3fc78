"""Reading of selected files from a directory or archive, without extracting to disk."""

import hashlib
import lzma
import os
import tarfile
import zipfile
import zlib
from collections.abc import Callable, Collection, Iterator
from pathlib import Path, PurePosixPath

_READ_ERRORS = (
    OSError, EOFError, tarfile.TarError, zipfile.BadZipFile, zlib.error, lzma.LZMAError,
    RuntimeError, NotImplementedError, KeyError,  # encrypted archive, unknown compression, broken link
)  # fmt: skip


def read_matching_files(root: Path, predicate: Callable[[PurePosixPath], bool]) -> dict[PurePosixPath, bytes]:
    """Read the files whose paths satisfy `predicate` from a directory, tar archive or zip archive.

    Raises:
        ValueError: If `root` cannot be read.
    """
    try:
        return {path: read() for path, read in _iter_files(root) if predicate(path)}
    except _READ_ERRORS as error:
        reason = (error.strerror if isinstance(error, OSError) else None) or str(error)
        raise ValueError(f"cannot be read ({reason})") from None


def read_named_files(root: Path, names: Collection[str]) -> dict[str, bytes]:
    """Read the files with the given names, at any depth.

    Raises:
        ValueError: If `root` cannot be read or a name occurs more than once.
    """
    files: dict[str, bytes] = {}
    for path, content in read_matching_files(root, lambda path: path.name in names).items():
        if path.name in files:
            raise ValueError(f"contains more than one {path.name}")
        files[path.name] = content
    return files


def verify_checksum(name: str, content: bytes, algorithm: str, checksum: str) -> None:
    """Compare the checksum of `content` with the expected one. `algorithm` is its name in `hashlib`.

    Raises:
        ValueError: If they differ.
    """
    if hashlib.new(algorithm, content).hexdigest() != checksum:
        raise ValueError(f"{name} is corrupt or modified (checksum mismatch)")


def _iter_files(root: Path) -> Iterator[tuple[PurePosixPath, Callable[[], bytes]]]:
    if root.is_dir():
        for directory, _, names in os.walk(root):
            for name in names:
                path = Path(directory, name)
                yield PurePosixPath(path.relative_to(root)), path.read_bytes
    elif not root.is_file():
        raise ValueError("not a directory or regular file")
    elif zipfile.is_zipfile(root):
        with zipfile.ZipFile(root) as archive:
            for entry in archive.infolist():
                yield PurePosixPath(entry.filename), lambda entry=entry: archive.read(entry)  # type: ignore[misc]
    elif tarfile.is_tarfile(root):
        with tarfile.open(root) as tar:
            for member in tar:
                if (file := tar.extractfile(member)) is not None:
                    yield PurePosixPath(member.name), file.read
    else:
        raise ValueError("not a directory, tar archive or zip archive")
