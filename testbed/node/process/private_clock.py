"""Private clocks, an extension of the guest kernel with which a process observes a run without changing it.

Normally, a read of the clock or a failed system call advances virtual time. Locks, log handlers and imports make such
calls, in numbers that depend on the version of Python. With a private clock, only calls that use the network take time.
`private_clock.c` in the kernel's patch has the rules.
"""

import ctypes
import time

from testbed.system.syscall_batch import CLOCK_GETTIME, SyscallBatch

STEP_NS = 1000
"""Nanoseconds by which two reads differ at least. This is the resolution of `datetime`."""
_NR_PRIVATE_CLOCK = 4097


def use_private_clock(step_ns: int = STEP_NS) -> None:
    """Give this process and its forks a private clock. On the host, in real time or on an older kernel, do nothing.

    With a step of 0, the private clock always shows the guest's time.
    """
    if SyscallBatch.supported:
        ctypes.CDLL(None).syscall(_NR_PRIVATE_CLOCK, step_ns)


def read_shared_clock() -> float:
    """Return the monotonic time of all processes. In a node, `time.monotonic` also depends on its earlier reads."""
    if not SyscallBatch.supported:
        return time.monotonic()
    timespec = (ctypes.c_long * 2)()
    SyscallBatch([(CLOCK_GETTIME, time.CLOCK_MONOTONIC, ctypes.addressof(timespec))]).run()
    seconds, nanoseconds = map(int, timespec)
    return (seconds * 1_000_000_000 + nanoseconds) / 1e9
