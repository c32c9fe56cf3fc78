"""User-facing errors, which commands print without a traceback."""

import errno
from collections.abc import Iterator
from contextlib import contextmanager

READ_ONLY = (errno.EROFS, errno.EACCES, errno.EPERM)
"""Error numbers of a write to a path that may only be read."""
DISK_FULL = (errno.ENOSPC, errno.EDQUOT)


class UserError(Exception):
    """Invalid input or an unmet requirement. The message gives the location, the cause and a fix."""


class EmulationUnavailableError(UserError):
    """The guest kernel cannot be run or built on this machine."""


class IncompleteError(Exception):
    """An experiment stopped before completion. Finished runs are kept, so it can be resumed."""


class DiskFullError(IncompleteError):
    """A file could not be written for lack of space."""

    def __str__(self) -> str:
        return f"{self.args[0]}: the disk is full. Free some space and repeat the command, which keeps finished runs"


@contextmanager
def convert_write_errors(hint: str = "make the path writable") -> Iterator[None]:
    """Convert an `OSError` raised in the block to a `UserError` that ends with `hint`, or a `DiskFullError`."""
    try:
        yield
    except OSError as error:
        if error.errno in DISK_FULL:
            raise DiskFullError(error.filename or "cannot write") from None
        raise UserError(f"{error.filename} cannot be written: {error.strerror}; {hint}") from None


@contextmanager
def skip_if_read_only() -> Iterator[None]:
    """Skip a write that only updates stored results if they are read-only, and convert any other `OSError`."""
    with convert_write_errors():
        try:
            yield
        except OSError as error:
            if error.errno not in READ_ONLY:
                raise
