"""glibc malloc tuning for training.

By default, glibc returns large blocks to the kernel as soon as they are freed. Activations are freed after every
mini-batch, and faulting the pages back in accounts for 7% of the transformer's gradient time. Copies of the model are
as short-lived, and their new pages cost more than the arithmetic on them.
"""

import ctypes

_M_TRIM_THRESHOLD, _M_TOP_PAD, _M_MMAP_THRESHOLD, _M_MMAP_MAX = -1, -2, -3, -4
"""mallopt() parameters from malloc.h."""
_INT_MAX = 2**31 - 1
_MIN_THRESHOLD = 32 << 20
_HEADER_BYTES = 1 << 20
"""Allowance for alignment, and for the header of a message that holds a model."""


def tune_malloc(model_bytes: int = 0) -> None:
    """Make malloc retain freed blocks of up to 32 MiB or the size of the model, if the C library has mallopt().

    Larger blocks, such as the activations of an evaluation, are rare and would fragment the heap.
    """
    mallopt = getattr(ctypes.CDLL(None), "mallopt", None)
    if mallopt is None:
        return
    threshold = max(_MIN_THRESHOLD, model_bytes + _HEADER_BYTES)
    if not mallopt(_M_MMAP_THRESHOLD, min(threshold, _INT_MAX)):
        mallopt(_M_MMAP_MAX, 0)  # older versions of glibc refuse a threshold above 32 MiB
    mallopt(_M_TRIM_THRESHOLD, _INT_MAX)
    mallopt(_M_TOP_PAD, 64 << 20)


def release_free_memory() -> None:
    """Return the retained blocks to the kernel, if the C library has malloc_trim()."""
    malloc_trim = getattr(ctypes.CDLL(None), "malloc_trim", None)
    if malloc_trim is not None:
        malloc_trim(ctypes.c_size_t(0))
