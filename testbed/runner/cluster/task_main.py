"""Entry point of the subprocess that handles the requests of one command for a Dask worker.

`python -m testbed.runner.cluster.task_main FD` reads each request from a socket, then sends any number of
("event", text) messages followed by one ("response", value).
"""

import gc
import os
import signal
import sys
from contextlib import suppress
from multiprocessing.connection import Connection
from types import FrameType
from typing import Any

from testbed.system.gc_tuning import throttle_gc


@throttle_gc()
def main() -> None:
    """Handle requests until the worker closes the socket."""
    # Deferred, because child processes re-import this module.
    from testbed.runner.cluster.handlers import HANDLERS
    from testbed.runner.cluster.mirror import release_mirrors

    pipe = Connection(int(sys.argv[1]))
    variables = dict(os.environ)
    with suppress(KeyboardInterrupt, BrokenPipeError):  # the task was cancelled
        while request := _receive(pipe):
            signal.signal(signal.SIGTERM, _stop)
            response = HANDLERS[request["handler"]](request, lambda text: pipe.send(("event", text)))
            signal.signal(signal.SIGTERM, signal.SIG_IGN)  # do not interrupt the response

            # The next run must not see this one's packages and globals.
            os.environ.clear()
            os.environ.update(variables)
            release_mirrors()
            pipe.send(("response", response))
            del response  # it may hold a model


def _receive(pipe: Connection) -> Any:
    """Return the next request, or None if the worker has none."""
    try:
        return pipe.recv()
    except EOFError, ConnectionResetError:
        return None


def _stop(signum: int, frame: FrameType | None) -> None:
    raise KeyboardInterrupt(f"signal {signum}")


if __name__ == "__main__":
    main()
    gc.freeze()  # skip the final garbage collection
