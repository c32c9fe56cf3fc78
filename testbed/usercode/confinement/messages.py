"""Messages between a confined process and its parent."""

import io
import pickle
import socket
import traceback
from collections.abc import Callable, Sequence
from copy import copy
from dataclasses import dataclass
from enum import Enum
from pathlib import Path
from typing import Any


@dataclass(frozen=True)
class Setup:
    """How a child confines itself."""

    scratch: Path
    offline: bool
    shared: tuple[Path, ...]
    """Directories whose changes are not discarded."""
    writable: frozenset[Path]
    """Paths that the code is expected to write."""


class RemoteError(Exception):
    """The traceback of an exception in another process."""


def ask(channel: socket.socket, method: str, *args: Any, fds: Sequence[int] = ()) -> Any:
    """Call a method of the parent's `Supervisor`, with the descriptors `fds` as further arguments.

    Each request has its own connection, so that threads and forked processes can share the channel.
    """
    ours, theirs = socket.socketpair()
    with ours, ours.makefile("rb") as reply:
        with theirs:
            socket.send_fds(channel, [b"?"], [theirs.fileno(), *fds])
        ours.settimeout(None)  # user code may have set a default
        ours.sendall(pickle.dumps((method, args)))
        return unpack_outcome(reply.read())


def pack_outcome(function: Callable[[], Any]) -> bytes:
    """Call a function, and return its pickled result or exception."""
    try:
        stream = io.BytesIO()
        _ResultPickler(stream).dump((function(), ""))
        return stream.getvalue()
    except Exception as error:
        details = traceback.format_exc()
        stream = io.BytesIO()
        try:
            _ErrorPickler(stream).dump((error, details))
        except pickle.PicklingError, AttributeError, TypeError:
            return pickle.dumps((RuntimeError(f"{type(error).__name__}: {error}"), details))
        return stream.getvalue()


def unpack_outcome(outcome: bytes) -> Any:
    """Return the result, or raise the exception, that `pack_outcome` stored."""
    value, details = pickle.loads(outcome)
    if details:
        raise value from RemoteError(f"\n{details}")
    return value


class _ResultPickler(pickle.Pickler):
    """Pickler that replaces a member of the user's enumerations with its value, since the parent lacks the class."""

    def reducer_override(self, value: Any) -> Any:
        if isinstance(value, Enum) and not type(value).__module__.startswith("testbed."):
            return copy, (value.value,)
        return NotImplemented


class _ErrorPickler(pickle.Pickler):
    """Pickler of the testbed's and Python's exceptions. Loading any other could import the user's code."""

    def reducer_override(self, value: Any) -> Any:
        if not isinstance(value, Exception) or type(value).__module__ == "builtins":
            return NotImplemented
        if not type(value).__module__.startswith("testbed."):
            raise pickle.PicklingError
        return _restore_error, (type(value), value.args), vars(value)


def _restore_error(cls: type[Exception], args: tuple[Any, ...]) -> Exception:
    error = cls.__new__(cls)  # its constructor may take other arguments
    error.args = args
    return error
