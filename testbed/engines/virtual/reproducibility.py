"""Isolation of a run from the guest's startup history.

Imports and mounts consume virtual time and kernel random numbers, by amounts that depend on the installed packages and
their paths. TCP can amplify the resulting sub-microsecond offsets into different results.
"""

import ctypes
import fcntl
import os
import time
from contextlib import suppress
from pathlib import Path
from random import Random

RNDRESEEDCRNG = 0x5207
TIMER_ABSTIME = 1


def align_clock_and_rng(offset_ns: int = 0) -> None:
    """Sleep until `offset_ns` after the next whole second, then reseed the kernel RNG from its deterministic pool."""
    deadline = (ctypes.c_long * 2)(int(time.monotonic()) + 1, offset_ns)
    ctypes.CDLL(None).clock_nanosleep(time.CLOCK_MONOTONIC, TIMER_ABSTIME, deadline, None)
    with open("/dev/urandom", "rb") as device:
        fcntl.ioctl(device, RNDRESEEDCRNG)


def draw_start_offset(seed: int) -> int:
    """Return the nanoseconds after a whole second at which a seed's programs start.

    TCP's timers and CUBIC's clock advance in ticks, so a transfer depends on where between two ticks it starts. Nobody
    controls that on a real machine, so seeds sample it.
    """
    return int(Random(f"start {seed}").random() * 1e9)


def prioritise_softirqs(priority: int) -> None:
    """Give ksoftirqd a SCHED_FIFO priority, so that deferred packets do not wait until all processes block.

    Linux defers all packets while that thread is runnable. Unrelated work can wake it, such as a change to a process's
    memory mappings, at moments that depend on the installation.
    """
    for comm in Path("/proc").glob("[0-9]*/comm"):
        with suppress(FileNotFoundError, ProcessLookupError):  # the process has exited
            if comm.read_text().startswith("ksoftirqd"):
                os.sched_setscheduler(int(comm.parent.name), os.SCHED_FIFO, os.sched_param(priority))
