"""Entry point of the subprocess that handles one request for a Dask worker.

`python -m testbed.cluster.task_main FD` reads the request from a socket, then sends any number of ("event", text)
messages followed by one ("response", value).
"""

from __future__ import annotations

import gc
import signal
import sys
from contextlib import suppress
from multiprocessing.connection import Connection
from types import FrameType

from testbed.engines.sim.gc_tuning import throttle_gc


@throttle_gc()
def main() -> None:
    """Handle one request."""
    from testbed.cluster.handlers import HANDLERS  # deferred, because child processes re-import this module

    signal.signal(signal.SIGTERM, _stop)
    pipe = Connection(int(sys.argv[1]))
    with suppress(KeyboardInterrupt, BrokenPipeError):  # the task was cancelled
        request = pipe.recv()
        response = HANDLERS[request["handler"]](request, lambda text: pipe.send(("event", text)))
        signal.signal(signal.SIGTERM, signal.SIG_IGN)  # do not interrupt the response
        pipe.send(("response", response))


def _stop(signum: int, frame: FrameType | None) -> None:
    raise KeyboardInterrupt(f"signal {signum}")


if __name__ == "__main__":
    main()
    gc.freeze()  # skip the final garbage collection
