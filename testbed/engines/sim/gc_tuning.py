"""Less frequent garbage collection while a simulation fills memory with objects that it keeps."""

from __future__ import annotations

import gc
from collections.abc import Iterator
from contextlib import contextmanager

THRESHOLD = 100_000
"""new objects until the next collection, which visits all that is kept; simulations make few reference cycles."""


@contextmanager
def infrequent_gc() -> Iterator[None]:
    """Collect garbage a hundred times less often than by default while the body runs."""
    usual = gc.get_threshold()
    gc.set_threshold(THRESHOLD, *usual[1:])
    try:
        yield
    finally:
        gc.set_threshold(*usual)
