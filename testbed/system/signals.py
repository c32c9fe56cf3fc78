"""Signal handling: uninterruptible sections and parent-death signals."""

import os
import signal
import sys
import threading
from collections.abc import Iterator
from contextlib import contextmanager
from types import FrameType

SIGNALS = (signal.SIGINT, signal.SIGTERM, signal.SIGHUP)
"""Signals whose handlers may raise an exception."""
KILL_WITH_PARENT = (sys.executable, "-I", "-S", os.path.join(os.path.dirname(__file__), "launcher.py"))
"""Command prefix that makes the kernel kill a process when its parent dies. It accepts `--cpu N`."""


@contextmanager
def defer_signals() -> Iterator[None]:
    """Defer signal handlers until the body has finished.

    Processes started in the body inherit a blocked SIGINT. A terminal sends Ctrl-C to the whole process group, but only
    the parent should act on it.
    """
    if threading.current_thread() is not threading.main_thread():
        yield  # only the main thread handles signals
        return
    handlers = {signum: handler for signum in SIGNALS if callable(handler := signal.getsignal(signum))}
    pending: list[tuple[int, FrameType | None]] = []
    mask = signal.pthread_sigmask(signal.SIG_BLOCK, [signal.SIGINT])  # inherited by processes started here
    try:
        for signum in handlers:  # blocking is not enough: another thread may receive the signal
            signal.signal(signum, lambda signum, frame: pending.append((signum, frame)))
        yield
    finally:
        signal.pthread_sigmask(signal.SIG_SETMASK, mask)
        for signum, handler in handlers.items():
            signal.signal(signum, handler)
    for received, frame in pending:
        handlers[signal.Signals(received)](received, frame)
