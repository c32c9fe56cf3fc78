"""User-facing errors, which commands print without a traceback."""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import contextmanager


class UserError(Exception):
    """Invalid input or an unmet requirement. The message gives the location, the cause and a fix."""


class EmulationUnavailableError(UserError):
    """The guest kernel cannot be run or built on this machine."""


class IncompleteError(Exception):
    """An experiment stopped before completion. Finished runs are kept, so it can be resumed."""


@contextmanager
def convert_write_errors(hint: str = "make the path writable") -> Iterator[None]:
    """Convert an `OSError` raised in the block to a `UserError` that ends with `hint`."""
    try:
        yield
    except OSError as error:
        raise UserError(f"{error.filename} cannot be written: {error.strerror}; {hint}") from None
