"""Observation of a script's threads. Each runs alone in a copy of the process, so that the result repeats."""

import json
import math
import os
import signal
import threading
import time
from collections.abc import Callable
from typing import Any, NoReturn

IDLE_TIMEOUT = 1
"""Seconds without a command after which a thread is taken to wait for another one."""
MAX_UNFINISHED = 5
"""Threads that wait or loop without end, after which no more are observed. Each of them takes seconds."""

type Finish = Callable[[str], NoReturn]


def observe(task: Any, prepare: Callable[[Finish], None], describe: Callable[[str], object]) -> Any:
    """Run a thread, or a process of `multiprocessing`, and return what `describe` says afterwards; None if it dies.

    Args:
        task: What the script has started.
        prepare: Called first, with the function that ends the task early for a given reason.
        describe: Called last, with that reason or an empty one. Its result must be valid in JSON.
    """
    read_fd, write_fd = os.pipe()
    pid = os.fork()
    if not pid:
        _run(task, prepare, describe, write_fd)
    os.close(write_fd)
    remaining = signal.alarm(0)  # the script is not idle while its thread runs
    with os.fdopen(read_fd) as reader:
        text = reader.read()
    os.waitpid(pid, 0)
    signal.alarm(remaining)
    return json.loads(text or "null")


def _run(task: Any, prepare: Callable[[Finish], None], describe: Callable[[str], object], write_fd: int) -> NoReturn:
    def finish(reason: str) -> NoReturn:
        try:
            signal.alarm(0)
            with os.fdopen(write_fd, "w") as writer:
                json.dump(describe(reason), writer, default=repr)
        finally:
            os._exit(0)

    try:
        prepare(finish)
        threading.Event.wait = _wait_for_event  # type: ignore[method-assign,assignment]
        signal.alarm(IDLE_TIMEOUT)
        task.run()
    except BaseException as error:
        finish(type(error).__name__)
    finish("")


def _wait_for_event(event: threading.Event, timeout: float | None = None) -> bool:
    """Wait on the script's clock, as a `Timer` does. No other thread can set the event in this process."""
    if not event.is_set():
        time.sleep(math.inf if timeout is None else timeout)
    return event.is_set() or timeout is None
