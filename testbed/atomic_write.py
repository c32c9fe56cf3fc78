"""Files that are written whole or not at all."""

from __future__ import annotations

import os
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path


@contextmanager
def replacing(path: Path) -> Iterator[Path]:
    """Yield the path of a file to write, which takes the place of `path` once the body has ended.

    If that fails, an earlier version stays as it was. Several processes may write at once. The folder is created if
    missing. An OSError names `path`, which the system's own does not do for a full disk.
    """
    target = Path(os.path.realpath(path))
    unfinished = target.with_name(f".{os.urandom(8).hex()}.part{target.suffix}")  # libraries go by the ending

    def named(error: OSError) -> OSError:
        return type(error)(error.errno, error.strerror, str(path))

    try:
        target.parent.mkdir(parents=True, exist_ok=True)
    except OSError as error:
        raise named(error) from None
    try:
        yield unfinished
        os.replace(unfinished, target)
    except OSError as error:
        if error.errno is None or error.filename not in (None, str(unfinished)):
            raise  # the body has read another file
        raise named(error) from None
    finally:
        unfinished.unlink(missing_ok=True)


def write_whole(path: Path, content: str | bytes) -> Path:
    """Write a file as `replacing` does, and return its path."""
    with replacing(path) as unfinished:
        unfinished.write_bytes(content.encode() if isinstance(content, str) else content)
    return path
