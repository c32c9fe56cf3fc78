"""Init process of a live run: `python -m testbed.engines.live.session CONFIG NOTIFY_FD`.

NOTIFY_FD is a descriptor that signals new snapshots to the evaluator.
"""

import json
import os
import resource
import sys
from contextlib import closing
from pathlib import Path
from typing import Any

from testbed.engines.emulated.session import execute_run
from testbed.engines.emulated.status import report_failure
from testbed.engines.live.platform import HostPlatform


def main(path: str, notify_fd: str) -> None:
    """Execute the run in the launch config at `path` and report the outcome."""
    os.set_inheritable(int(notify_fd), False)
    hard = resource.getrlimit(resource.RLIMIT_NOFILE)[1]
    resource.setrlimit(resource.RLIMIT_NOFILE, (hard, hard))  # each worker needs about six descriptors
    try:
        config: dict[str, Any] = json.loads(Path(path).read_text())
        with closing(HostPlatform(Path(path).parent, config, int(notify_fd))) as platform:
            execute_run(config, Path(config["results"]), platform)
    except BaseException as error:
        report_failure(error)
    os._exit(0)  # the exit of PID 1 kills all other processes in the namespace


if __name__ == "__main__":
    main(*sys.argv[1:])
