"""Detection of time spent suspended by Ctrl-Z, SIGSTOP or a debugger's prompt, which does not count towards timeouts.

System sleep needs no handling, because the monotonic clock excludes it.
"""

import time
from collections.abc import Callable, Iterator
from contextlib import AbstractContextManager, ExitStack, contextmanager
from pathlib import Path

MAX_SLEEP = 10.0
"""Suspension threshold: the longest expected sleep in one event loop iteration, in seconds."""
SCHEDSTAT = Path("/proc/thread-self/schedstat")
"""Scheduler statistics: nanoseconds on a CPU, nanoseconds on a run queue, and number of time slices."""
DISPLAYS: list[Callable[[], AbstractContextManager[None]]] = []
"""For each active progress display, a context manager that hides it."""
_paused_time = 0.0
"""Total seconds that this process has spent in `pause_for_user`."""


@contextmanager
def pause_for_user() -> Iterator[None]:
    """Hide the progress displays, and exclude the block's duration from timeouts."""
    global _paused_time  # noqa: PLW0603
    start = time.monotonic()
    try:
        with ExitStack() as stack:
            for hide in DISPLAYS:
                stack.enter_context(hide())
            yield
    finally:
        _paused_time += time.monotonic() - start


def format_timeout(seconds: float) -> str:
    """Return the failure message for a run that exceeded its timeout."""
    return f"timed out after {seconds:g} s of wall-clock time; increase --timeout"


class SuspensionDetector:
    """Process suspension detector. Call `poll` in every event loop iteration."""

    def __init__(self) -> None:
        self._last, self._runnable = time.monotonic(), _read_runnable_time()
        self._paused_time = _paused_time

    def poll(self) -> float:
        """Return the seconds spent suspended since the last call."""
        now, runnable = time.monotonic(), _read_runnable_time()
        sleep_time = now - self._last - (runnable - self._runnable)
        self._last, self._runnable = now, runnable
        paused = _paused_time - self._paused_time
        self._paused_time = _paused_time
        return max(paused, sleep_time) if sleep_time > MAX_SLEEP else paused


def _read_runnable_time() -> float:
    """Return the seconds that this thread has spent running or waiting for a CPU."""
    try:
        running, waiting, _ = SCHEDSTAT.read_text().split()
    except OSError:  # kernel without scheduler statistics
        return 0.0
    return (int(running) + int(waiting)) / 1e9
