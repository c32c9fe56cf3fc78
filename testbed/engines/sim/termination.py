"""Termination of a simulation's process: by SIGTERM, which keeps the partial results, or by the parent's death."""

import os
import select
import signal
import time
from collections.abc import Callable
from threading import Lock, Thread

HANDLER_DELAY = 10.0
"""Seconds after SIGTERM at which a thread writes the results, because native code keeps the handler from running."""


class Termination:
    """Handler that ends this process. The parent holds the other end of the pipe `parent_fd`."""

    def __init__(self, parent_fd: int) -> None:
        self.write_results: Callable[[], None] = lambda: None
        """Function that writes the results so far."""
        self._writing = Lock()
        self._signals, writer = os.pipe()
        os.set_blocking(writer, False)
        signal.set_wakeup_fd(writer, warn_on_full_buffer=False)
        signal.signal(signal.SIGTERM, self._write_and_exit)
        os.register_at_fork(after_in_child=_restore_signals)
        Thread(target=_exit_with_parent, args=(parent_fd,), daemon=True).start()
        Thread(target=self._replace_late_handler, daemon=True).start()

    def ignore_sigterm(self) -> None:
        """Let the caller write the complete results undisturbed."""
        self._writing.acquire()

    def _replace_late_handler(self) -> None:
        while signal.SIGTERM not in os.read(self._signals, 1):
            pass
        time.sleep(HANDLER_DELAY)
        self._write_and_exit()

    def _write_and_exit(self, *_: object) -> None:
        """Write the partial results and exit, unless they are being written. The parent records the reason."""
        if not self._writing.acquire(blocking=False):
            return
        try:
            self.write_results()
        finally:
            os._exit(1)


def _restore_signals() -> None:
    """Keep a process that user code forks, and later terminates, from ending the run."""
    signal.set_wakeup_fd(-1)
    signal.signal(signal.SIGTERM, signal.SIG_DFL)


def _exit_with_parent(fd: int) -> None:
    """Exit when the other end of a pipe is closed, which means that the parent has died."""
    poll = select.poll()
    poll.register(fd, select.POLLHUP)  # macOS ignores a descriptor with an empty mask
    poll.poll()
    os._exit(1)
