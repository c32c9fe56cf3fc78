"""Isolation of a run from the guest's startup history.

Imports and mounts consume virtual time and kernel random numbers, by amounts that depend on the installed packages and
their paths. TCP can amplify the resulting sub-microsecond offsets into different results.
"""

import ctypes
import fcntl
import time

RNDRESEEDCRNG = 0x5207
TIMER_ABSTIME = 1


def align_clock_and_rng() -> None:
    """Sleep until the next whole second, then reseed the kernel RNG from its deterministic entropy pool."""
    deadline = (ctypes.c_long * 2)(int(time.monotonic()) + 1, 0)
    ctypes.CDLL(None).clock_nanosleep(time.CLOCK_MONOTONIC, TIMER_ABSTIME, deadline, None)
    with open("/dev/urandom", "rb") as device:
        fcntl.ioctl(device, RNDRESEEDCRNG)
