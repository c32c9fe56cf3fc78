"""Garbage collector tuning for simulations and reports, which allocate many long-lived objects."""

import gc
from collections.abc import Iterator
from contextlib import contextmanager

THRESHOLD = 100_000
"""Allocations between collections. Collections traverse live objects, and simulations create few cycles."""


@contextmanager
def throttle_gc() -> Iterator[None]:
    """Temporarily make garbage collection about 100 times less frequent."""
    previous = gc.get_threshold()
    gc.set_threshold(THRESHOLD, *previous[1:])
    try:
        yield
    finally:
        gc.set_threshold(*previous)
