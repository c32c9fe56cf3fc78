"""The Dask task that handles a request in a subprocess and forwards its events.

The subprocess imports the code currently on disk, even under a long-lived worker, and dies with the worker. Its
imports take longer than a short run, so it serves further requests of the same command.
"""

import subprocess
import sys
import threading
from multiprocessing import Pipe
from typing import Any

from distributed import Worker, get_worker
from distributed.core import Status

from testbed.system.signals import KILL_WITH_PARENT

POLL_INTERVAL = 0.5
"""Seconds between checks for cancellation."""
TERMINATION_TIMEOUT = 15.0
"""Seconds to wait for the subprocess to exit after SIGTERM."""
IDLE_TIMEOUT = 60.0
"""Seconds after which an unused subprocess ends, in case its command was killed."""


class TaskError(Exception):
    """The subprocess exited without a response."""


class _TaskProcess:
    """A `task_main` process, which serves the command with one topic."""

    def __init__(self, topic: str) -> None:
        self.topic = topic
        self.pipe, child_end = Pipe()
        with child_end:
            fd = child_end.fileno()
            command = [*KILL_WITH_PARENT, sys.executable, "-m", "testbed.runner.cluster.task_main", str(fd)]
            self.process = subprocess.Popen(command, pass_fds=[fd], stdin=subprocess.DEVNULL, process_group=0)

    def release(self) -> None:
        """Offer the process to the command's next request."""
        timer = threading.Timer(IDLE_TIMEOUT, self.stop_if_idle)
        timer.daemon = True
        _idle[self] = timer
        timer.start()

    def claim(self) -> bool:
        """Take the process if it is idle. Of several threads, only one succeeds."""
        timer = _idle.pop(self, None)
        if timer is None:
            return False
        timer.cancel()
        return True

    def stop_if_idle(self) -> None:
        if self.claim():
            self.stop()

    def stop(self) -> None:
        self.pipe.close()
        _terminate(self.process)


_idle: dict[_TaskProcess, threading.Timer] = {}
"""The processes that wait for a request, with the timers that end them."""


def run_task(request: dict[str, Any]) -> Any:
    """Pass a request to `task_main.py` and return the response, or None if the task is cancelled."""
    worker = get_worker()
    task = worker.get_current_task()
    child = _take_process(request["topic"])
    is_reusable = False
    try:
        child.pipe.send(request | {"worker": worker.address, "memory_limit": worker.memory_manager.memory_limit})
        while _is_active(worker, task):
            if child.pipe.poll(POLL_INTERVAL):
                kind, payload = child.pipe.recv()
                if kind == "response":
                    is_reusable = bool(child.topic)
                    return payload
                worker.log_event(request["topic"], payload)
    except EOFError, OSError:
        raise TaskError(f"task process exited with code {child.process.wait(TERMINATION_TIMEOUT)}") from None
    finally:
        if is_reusable:
            child.release()
        else:
            child.stop()
    return None


def _take_process(topic: str) -> _TaskProcess:
    """Return an idle process of the same command, or else a new one."""
    for child in list(_idle):
        if child.topic == topic and child.claim():
            if child.process.poll() is None:
                return child
            child.stop()
    return _TaskProcess(topic)


def stop_idle_processes(topic: str | None = None) -> None:
    """End the idle processes of one command, or of all."""
    claimed = []
    for child in list(_idle):
        if topic in (None, child.topic) and child.claim():
            child.pipe.close()  # so that all exit in parallel
            claimed.append(child)
    for child in claimed:
        child.stop()


def _is_active(worker: Worker, task: Any) -> bool:
    """Return whether the task is still executing and the worker is not shutting down."""
    entry = worker.state.tasks.get(task)
    return entry is not None and entry.state == "executing" and worker.status not in (Status.closing, Status.closed)


def _terminate(process: subprocess.Popen[bytes]) -> None:
    process.terminate()
    try:
        process.wait(TERMINATION_TIMEOUT)
    except subprocess.TimeoutExpired:
        process.kill()
        process.wait()
