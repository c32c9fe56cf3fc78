"""Reservation of space for Python's frames, so that deep calls need no system calls.

CPython 3.11 stores frames in chunks of 16 KiB, and unmaps a chunk as soon as it is empty. A loop at the end of a chunk
thus causes an mmap, a page fault and a munmap with each call, all of which are slow in a guest.
"""

from __future__ import annotations

TYPE_CHECKING = False  # avoids importing `typing`
if TYPE_CHECKING:
    from collections.abc import Callable

FRAME_SLOTS = 2**15
"""Size of the reserving frame. Its chunk is twice as large, which leaves 256 KiB for the frames that it calls."""


def reserve_stack(function: Callable[..., object]) -> None:
    """Enlarge a function's frame, so that the frames of its callees share one chunk."""
    function.__code__ = function.__code__.replace(co_stacksize=FRAME_SLOTS)
