"""The task of a Dask worker: start a process for an order, forward its events, and return its answer.

The process runs the project's code as it is on disk, however old the Dask worker is, and ends with it.
"""

from __future__ import annotations

import subprocess
import sys
from multiprocessing import Pipe
from typing import Any

from distributed import Worker, get_worker
from distributed.core import Status

TICK = 0.5
"""seconds between checks whether the answer is still wanted."""
TERMINATION_TIMEOUT = 15.0
"""seconds for a process to exit after SIGTERM."""


class ErrandFailed(Exception):
    """The process exited without an answer."""


def go(order: dict[str, Any]) -> Any:
    """Return the answer of `testbed.cluster.task_main` to an order, or None if it is no longer wanted."""
    worker = get_worker()
    task = worker.get_current_task()
    ours, theirs = Pipe()
    process = subprocess.Popen(
        ["setpriv", "--pdeathsig", "KILL", sys.executable, "-m", "testbed.cluster.task_main", str(theirs.fileno())],
        pass_fds=[theirs.fileno()], stdin=subprocess.DEVNULL, process_group=0,
    )  # fmt: skip
    theirs.close()
    try:
        ours.send(order)
        while _wanted(worker, task):
            if ours.poll(TICK):
                kind, content = ours.recv()
                if kind == "answer":
                    return content
                worker.log_event(order["topic"], content)
    except (EOFError, OSError):
        raise ErrandFailed(f"its process exited with code {process.wait(TERMINATION_TIMEOUT)}") from None
    finally:
        ours.close()
        _end(process)
    return None


def _wanted(worker: Worker, task: Any) -> bool:
    """Whether the command still wants the task's answer and the Dask worker is not closing."""
    known = worker.state.tasks.get(task)
    return known is not None and known.state == "executing" and worker.status not in (Status.closing, Status.closed)


def _end(process: subprocess.Popen[bytes]) -> None:
    process.terminate()
    try:
        process.wait(TERMINATION_TIMEOUT)
    except subprocess.TimeoutExpired:
        process.kill()
        process.wait()
