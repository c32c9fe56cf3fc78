"""Several system calls in one trap, an extension of the guest kernel.

In a guest, a trap costs two context switches on the host, which is more than most system calls take.
"""

import ctypes
import os
from collections.abc import Sequence
from functools import partial

READ, WRITE, CLOCK_GETTIME, EPOLL_PWAIT2 = 0, 1, 228, 441
"""The x86-64 numbers of the system calls that a batch may contain."""
_NR_BATCH = 4096
_NUM_ARGS = 6
_CALL_WORDS = _NUM_ARGS + 2  # the number, the arguments and the result


class SyscallBatch:
    """A fixed sequence of system calls that can be run repeatedly. A failed call does not stop the batch."""

    supported = False
    """Whether the running kernel has the extension. See `detect`."""

    def __init__(self, calls: Sequence[Sequence[int]]) -> None:
        """Prepare calls of the form (number, *arguments). The caller must keep the buffers they point to alive."""
        words = [word for call in calls for word in (*call, *[0] * (_CALL_WORDS - len(call)))]
        self._words = (ctypes.c_long * len(words))(*words)
        self._view = memoryview(self._words).cast("B").cast("l")
        self.results = self._view[_CALL_WORDS - 1 :: _CALL_WORDS]
        """Result of each call in the latest run: a non-negative value, or a negated errno."""
        self._trap = partial(ctypes.CDLL(None, use_errno=True).syscall, _NR_BATCH, self._words, len(calls))

    @classmethod
    def detect(cls) -> None:
        """Set `supported`. Call this only in a guest, because a host's seccomp filter may kill the caller."""
        cls.supported = ctypes.CDLL(None).syscall(_NR_BATCH, None, 0) == 0

    def set_argument(self, call: int, position: int, value: int) -> None:
        """Replace an argument. Both indices start at 0."""
        self._view[call * _CALL_WORDS + 1 + position] = value

    def run(self) -> None:
        """Make the calls in order.

        Raises:
            OSError: If the kernel rejects the batch itself.
        """
        if self._trap():
            raise OSError(ctypes.get_errno(), os.strerror(ctypes.get_errno()))
