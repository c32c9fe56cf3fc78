"""Sections of code that ^C and other signals must not interrupt."""

from __future__ import annotations

import signal
import threading
from collections.abc import Iterator
from contextlib import contextmanager
from types import FrameType

SIGNALS = (signal.SIGINT, signal.SIGTERM, signal.SIGHUP)
"""Signals whose handlers may raise an exception in a command."""


@contextmanager
def defer_signals() -> Iterator[None]:
    """Handle signals that arrive while the body runs only after it.

    Programs that the body starts have ^C blocked until they unblock it: a terminal sends it to every process of a
    command, and the command itself tells its own what to do.
    """
    if threading.current_thread() is not threading.main_thread():
        yield  # only the main thread handles signals
        return
    handlers = {number: handler for number in SIGNALS if callable(handler := signal.getsignal(number))}
    pending: list[tuple[int, FrameType | None]] = []
    mask = signal.pthread_sigmask(signal.SIG_BLOCK, [signal.SIGINT])  # inherited by processes started here
    try:
        for number in handlers:  # blocking is not enough: another thread may receive the signal
            signal.signal(number, lambda number, frame: pending.append((number, frame)))
        yield
    finally:
        signal.pthread_sigmask(signal.SIG_SETMASK, mask)
        for number, handler in handlers.items():
            signal.signal(number, handler)
    for received, frame in pending:
        handlers[signal.Signals(received)](received, frame)
