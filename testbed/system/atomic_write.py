"""Atomic file writes."""

import os
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from pathlib import Path


@contextmanager
def replace_atomically(path: Path) -> Iterator[Path]:
    """Yield a temporary path that atomically replaces `path` when the block exits.

    On failure, an existing file is left unchanged. Concurrent writers are safe, and missing parent directories are
    created.

    Raises:
        OSError: If the file cannot be written. Its `filename` is `path`, even for ENOSPC.
    """
    target = Path(os.path.realpath(path))
    temp_path = target.with_name(f".{os.urandom(8).hex()}.part{target.suffix}")  # writers infer the format

    def attach_path(error: OSError) -> OSError:
        return type(error)(error.errno, error.strerror, str(path))

    try:
        target.parent.mkdir(parents=True, exist_ok=True)
    except OSError as error:
        raise attach_path(error) from None
    try:
        yield temp_path
        os.replace(temp_path, target)
    except OSError as error:
        if error.errno is None or error.filename not in (None, str(temp_path)):
            raise  # the error concerns another file
        raise attach_path(error) from None
    finally:
        with suppress(OSError):  # a read-only file system refuses even if the file does not exist
            temp_path.unlink()


def write_atomically(path: Path, content: str | bytes) -> Path:
    """Write `content` to `path` atomically and return the path."""
    with replace_atomically(path) as temp_path:
        temp_path.write_bytes(content.encode() if isinstance(content, str) else content)
    return path
