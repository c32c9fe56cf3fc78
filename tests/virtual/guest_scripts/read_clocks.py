"""Wait and spin with a private clock, and print the seconds that pass on that clock and on the guest's."""

import json
import os
import signal
import threading
import time
from collections.abc import Callable

from testbed.node.process.private_clock import read_shared_clock, use_private_clock


def measure(action: Callable[[], object], num_earlier_reads: int = 0) -> dict[str, float]:
    time.sleep(0.0123)
    use_private_clock()
    shared_start = read_shared_clock()
    for _ in range(num_earlier_reads):
        time.time()
    start = time.monotonic()
    action()
    return {"own": time.monotonic() - start, "guest": read_shared_clock() - shared_start}


def spin(seconds: float) -> None:
    deadline = time.monotonic() + seconds
    while time.monotonic() < deadline:
        pass


def poll_until_alarm() -> None:
    signal.signal(signal.SIGALRM, lambda *_: os.mkdir("/run/alarm"))
    signal.setitimer(signal.ITIMER_REAL, 0.001)
    while not os.path.exists("/run/alarm"):
        pass


report = {
    "sleep": measure(lambda: time.sleep(0.01), num_earlier_reads=1000),
    "lock": measure(lambda: threading.Event().wait(0.01), num_earlier_reads=1000),
    "short spin": measure(lambda: spin(0.001)),
    "long spin": measure(lambda: spin(0.035)),
    "poll": measure(poll_until_alarm),
}
print(json.dumps(report))
