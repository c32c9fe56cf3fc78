"""Init process of a worker container: `python -m testbed.engines.live.container_main WORKER WORKDIR RECORDS`.

It forks the worker and monitors the session, so that the container stops with the session even if the worker hangs.
"""

import json
import os
import select
import signal
import sys
import traceback
from pathlib import Path
from typing import NoReturn

from testbed.system.pidfd import open_exit_fd


def main(name: str, workdir: Path, records_dir: Path) -> int:
    """Wait for the worker or the session to exit, and return the worker's exit code.

    `workdir` and `records_dir` are paths inside the container.
    """
    # O_NONBLOCK makes the open fail immediately if the session has already exited.
    report_fd = os.open(workdir / f"{name}.up", os.O_WRONLY | os.O_NONBLOCK)
    command_fd = os.open(workdir / f"{name}.down", os.O_RDONLY | os.O_NONBLOCK)
    pid = os.fork()
    if pid == 0:
        for pipe in (report_fd, command_fd):
            os.set_blocking(pipe, True)
        _run_worker(name, workdir, records_dir, report_fd, command_fd)
    exit_fd = open_exit_fd(pid)
    poll = select.poll()
    poll.register(command_fd, 0)  # POLLHUP only
    poll.register(exit_fd, select.POLLIN)
    if exit_fd not in dict(poll.poll()):
        return 1
    code = os.waitstatus_to_exitcode(os.waitpid(pid, 0)[1])
    if code < 0:
        hint = ", possibly out of memory" if code == -signal.SIGKILL else ""
        reason = f"killed by {signal.Signals(-code).name}{hint}"
        os.write(report_fd, json.dumps({"node": name, "state": "failed", "reason": reason}).encode() + b"\n")
    return abs(code)


def _run_worker(name: str, workdir: Path, records_dir: Path, report_fd: int, command_fd: int) -> NoReturn:
    """Run the worker and exit."""
    try:
        from testbed.engines.emulated.context import build_run_context
        from testbed.engines.live.platform import HostPlatform
        from testbed.node.process.participant import Pipes, run_participant

        config = json.loads((workdir / "launch.json").read_text())
        context = build_run_context(config, records_dir, HostPlatform(workdir, config))
        placement = next(placement for placement in context.participants if placement.name == name)
        os.write(report_fd, json.dumps({"node": name, "state": "warm"}).encode() + b"\n")
        os.read(command_fd, 4096)  # returns once the network is built
        run_participant(context, placement, Pipes(report_fd, command_fd), setns=lambda: None)
    except Exception as error:  # report through the pipe, as container output is not collected
        report = {"node": name, "state": "failed", "reason": f"{type(error).__name__}: {error}"}
        os.write(report_fd, json.dumps({**report, "trace": traceback.format_exc()[-3000:]}).encode() + b"\n")
    finally:
        os._exit(1)


if __name__ == "__main__":
    sys.exit(main(sys.argv[1], *map(Path, sys.argv[2:])))
