"""A process beside a Dask worker that carries out one of `testbed.cluster.handlers`.

`python -m testbed.cluster.task_main FD` receives the order on a socket. It sends back any number of ("event", text) and
finally ("answer", ...).
"""

from __future__ import annotations

import signal
import sys
from contextlib import suppress
from multiprocessing.connection import Connection
from types import FrameType


def main() -> None:
    """Carry out one order and exit."""
    from testbed.cluster.handlers import ORDERS  # here, because processes that this one starts import this file again

    signal.signal(signal.SIGTERM, _stop)
    pipe = Connection(int(sys.argv[1]))
    with suppress(KeyboardInterrupt, BrokenPipeError):  # the answer is no longer wanted
        order = pipe.recv()
        answer = ORDERS[order["what"]](order, lambda text: pipe.send(("event", text)))
        signal.signal(signal.SIGTERM, signal.SIG_IGN)  # only the answer is left to send
        pipe.send(("answer", answer))


def _stop(number: int, frame: FrameType | None) -> None:
    raise KeyboardInterrupt(f"signal {number}")


if __name__ == "__main__":
    main()
