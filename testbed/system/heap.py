"""Tuning of the heap, for objects that live as long as their process and for short-lived buffers."""

import gc
import sys
import weakref
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from functools import cache
from types import ModuleType
from typing import Any

_M_TRIM_THRESHOLD, _M_MMAP_THRESHOLD = -1, -3
_MAX_BUFFER_BYTES = 32 << 20
_MAX_FREE_BYTES = 128 << 20


@contextmanager
def build_frozen_heap() -> Iterator[None]:
    """Suspend garbage collection during the body, and then exclude all existing objects from it."""
    gc.disable()
    try:
        yield
    finally:
        gc.freeze()
        gc.enable()


def cache_method[T](method: Callable[..., T]) -> Callable[..., T]:
    """Cache a bound method without a reference cycle, so that its object's arrays are freed at once."""
    reference: Any = weakref.WeakMethod(method)
    return cache(lambda *args, **kwargs: reference()(*args, **kwargs))  # noqa: PLW0108 - looked up at each call


def reuse_freed_memory() -> None:
    """Keep freed buffers, such as a figure's pixels, so that the next ones cause no page faults. See mallopt(3)."""
    import ctypes  # guests import this module

    if sys.platform == "linux" and (mallopt := getattr(ctypes.CDLL(None), "mallopt", None)):
        mallopt(_M_MMAP_THRESHOLD, _MAX_BUFFER_BYTES)
        mallopt(_M_TRIM_THRESHOLD, _MAX_FREE_BYTES)


def release_triton() -> bool:
    """Unfreeze the heap at exit if Triton is loaded, and return whether it is.

    PyTorch's CUDA build imports Triton, whose bindings print every object that outlives the interpreter as a leak.
    """
    if "triton" not in sys.modules:
        return False
    gc.unfreeze()
    return True


def skip_teardown() -> None:
    """Keep the objects of libraries alive at exit, since freeing them takes 0.2 s. The user's are still finalised."""
    import ctypes

    if release_triton():
        return
    modules = [module for module in list(sys.modules.values()) if type(module) is ModuleType]
    contents = [dict(vars(module)) for module in modules if "/site-packages/" in str(vars(module).get("__file__"))]
    ctypes.pythonapi.Py_IncRef(ctypes.py_object(contents))
    gc.freeze()  # the final collection takes at least another 0.1 s
