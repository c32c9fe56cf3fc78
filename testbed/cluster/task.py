"""The Dask task that handles a request in a subprocess and forwards its events.

The subprocess imports the code currently on disk, even under a long-lived worker, and dies with the worker.
"""

from __future__ import annotations

import subprocess
import sys
from multiprocessing import Pipe
from typing import Any

from distributed import Worker, get_worker
from distributed.core import Status

from testbed.engines.host.signals import KILL_WITH_PARENT

POLL_INTERVAL = 0.5
"""Seconds between checks for cancellation."""
TERMINATION_TIMEOUT = 15.0
"""Seconds to wait for the subprocess to exit after SIGTERM."""


class TaskError(Exception):
    """The subprocess exited without a response."""


def run_task(request: dict[str, Any]) -> Any:
    """Pass a request to `testbed.cluster.task_main` and return the response, or None if the task is cancelled."""
    worker = get_worker()
    task = worker.get_current_task()
    pipe, child_end = Pipe()
    command = [*KILL_WITH_PARENT, sys.executable, "-m", "testbed.cluster.task_main", str(child_end.fileno())]
    process = subprocess.Popen(command, pass_fds=[child_end.fileno()], stdin=subprocess.DEVNULL, process_group=0)
    child_end.close()
    try:
        pipe.send(request)
        while _is_active(worker, task):
            if pipe.poll(POLL_INTERVAL):
                kind, payload = pipe.recv()
                if kind == "response":
                    return payload
                worker.log_event(request["topic"], payload)
    except (EOFError, OSError):
        raise TaskError(f"task process exited with code {process.wait(TERMINATION_TIMEOUT)}") from None
    finally:
        pipe.close()
        _terminate(process)
    return None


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
