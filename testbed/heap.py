"""Creation of objects that live as long as their process."""

from __future__ import annotations

import gc
from collections.abc import Iterator
from contextlib import contextmanager


@contextmanager
def build_frozen_heap() -> Iterator[None]:
    """Suspend garbage collection during the body, and then exclude all existing objects from it."""
    gc.disable()
    try:
        yield
    finally:
        gc.freeze()
        gc.enable()
