"""When a dataset's loader is called: once in every command that trains or checks, and never for a report."""

from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import dataclass

from testbed.errors import UserError


class NotCachedError(UserError):
    """A dataset is needed, but it is not cached and its loader must not be called."""


@dataclass
class _Policy:
    called: set[str] | None = None
    """The loaders that the current command has called; None between commands."""
    prefers_cache: bool = False
    forbids_calls: bool = False


POLICY = _Policy()


@contextmanager
def call_loaders_once() -> Iterator[None]:
    """Treat a block as one command, unless it is part of one."""
    outer = POLICY.called
    if outer is None:
        POLICY.called = set()
    try:
        yield
    finally:
        POLICY.called = outer


@contextmanager
def use_cached_data(*, forbid_calls: bool) -> Iterator[None]:
    """Call a loader in the block only if its data is not cached, or with `forbid_calls`, not at all."""
    previous = POLICY.prefers_cache, POLICY.forbids_calls
    POLICY.prefers_cache = True
    POLICY.forbids_calls |= forbid_calls
    try:
        yield
    finally:
        POLICY.prefers_cache, POLICY.forbids_calls = previous
