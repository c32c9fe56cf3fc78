"""Time limits of runs, and time during which the command itself was stopped, by ^Z or `kill -STOP`.

Limits are for runs that hang, so they leave out such pauses. The monotonic clock stands still while a machine sleeps.
"""

from __future__ import annotations

import time
from pathlib import Path

LONGEST_SLEEP = 10.0
"""seconds; an event loop that neither runs nor wants to for longer than that in one turn was stopped."""
OWN_TIMES = Path("/proc/thread-self/schedstat")
"""holds nanoseconds of running, nanoseconds of waiting for a processor, and how often it ran."""


def beyond_limit(seconds: float) -> str:
    """Return why a run was stopped that took longer than `seconds`."""
    return f"stopped after {seconds:g} s, the wall-clock limit of a run; --limit allows more"


class Pauses:
    """Notices pauses, if asked in every turn of an event loop."""

    def __init__(self) -> None:
        self._last, self._awake = time.monotonic(), _awake()

    def since_last_turn(self) -> float:
        """Return for how many seconds the command was stopped since the last call; 0 if it was not."""
        now, awake = time.monotonic(), _awake()
        asleep = now - self._last - (awake - self._awake)
        self._last, self._awake = now, awake
        return asleep if asleep > LONGEST_SLEEP else 0.0


def _awake() -> float:
    """Return for how many seconds this thread has run, or waited for a processor on a busy machine."""
    try:
        running, waiting, _ = OWN_TIMES.read_text().split()
    except OSError:  # a kernel without these numbers
        return 0.0
    return (int(running) + int(waiting)) / 1e9
