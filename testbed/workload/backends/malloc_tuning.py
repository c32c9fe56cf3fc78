"""glibc malloc tuning for training.

By default, glibc returns large blocks to the kernel as soon as they are freed. Activations are freed after every
mini-batch, and faulting the pages back in accounts for 7% of the transformer's gradient time.
"""

from __future__ import annotations

import ctypes

_M_TRIM_THRESHOLD, _M_TOP_PAD, _M_MMAP_THRESHOLD = -1, -2, -3
"""mallopt() parameters from malloc.h."""


def tune_malloc() -> None:
    """Make malloc retain freed memory for reuse. Does nothing if the C library lacks mallopt()."""
    mallopt = getattr(ctypes.CDLL(None), "mallopt", None)
    if mallopt is not None:
        mallopt(_M_MMAP_THRESHOLD, 32 << 20)  # maximum allowed value; larger blocks always use mmap()
        mallopt(_M_TRIM_THRESHOLD, 2**31 - 1)
        mallopt(_M_TOP_PAD, 64 << 20)
