"""The first process in a worker's container: `python -m testbed.engines.live.container_main WORKER FOLDER RECORDS`.

It starts the worker and watches the session: when the session ends, so does the container, whatever the worker does.
"""

from __future__ import annotations

import json
import os
import select
import signal
import sys
import traceback
from pathlib import Path
from typing import NoReturn


def main(name: str, folder: Path, records: Path) -> int:
    """Wait until the worker or the session has ended, and return the worker's exit code.

    `folder` is the session's, and `records` that of the run's records, as the container sees them.
    """
    # Non-blocking: if the session has gone, opening its pipe fails at once instead of waiting for it.
    up = os.open(folder / f"{name}.up", os.O_WRONLY | os.O_NONBLOCK)
    down = os.open(folder / f"{name}.down", os.O_RDONLY | os.O_NONBLOCK)
    worker = os.fork()
    if worker == 0:
        for pipe in (up, down):
            os.set_blocking(pipe, True)
        _work(name, folder, records, up, down)
    ended = os.pidfd_open(worker)
    poll = select.poll()
    poll.register(down, 0)  # no events but hang-up
    poll.register(ended, select.POLLIN)
    if ended not in dict(poll.poll()):
        return 1
    code = os.waitstatus_to_exitcode(os.waitpid(worker, 0)[1])
    if code < 0:
        hint = ": was it short of memory?" if code == -signal.SIGKILL else ""
        reason = f"killed by {signal.Signals(-code).name}{hint}"
        os.write(up, json.dumps({"node": name, "state": "failed", "reason": reason}).encode() + b"\n")
    return abs(code)


def _work(name: str, folder: Path, records: Path, up: int, down: int) -> NoReturn:
    """Run the worker and end this process."""
    try:
        from testbed.engines.emulated.context import run_context
        from testbed.engines.live.platform import HostPlatform
        from testbed.node.participant import Pipes, live

        order = json.loads((folder / "order.json").read_text())
        context = run_context(order, records, HostPlatform(folder, order))
        place = next(place for place in context.participants if place.name == name)
        os.write(up, json.dumps({"node": name, "state": "warm"}).encode() + b"\n")
        os.read(down, 4096)  # returns once the network is built
        live(context, place, Pipes(up, down), enter=lambda: None)
    except Exception as error:  # reported over the pipe, because nobody reads what a container prints
        report = {"node": name, "state": "failed", "reason": f"{type(error).__name__}: {error}"}
        os.write(up, json.dumps({**report, "trace": traceback.format_exc()[-3000:]}).encode() + b"\n")
    finally:
        os._exit(1)


if __name__ == "__main__":
    sys.exit(main(sys.argv[1], *map(Path, sys.argv[2:])))
