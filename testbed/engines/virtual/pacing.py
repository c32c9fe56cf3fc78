"""Pacing of an interactive guest, whose clock would otherwise advance by days while the user types a command.

A process in the guest writes to the doorbell device at regular virtual intervals. The guest then stands still until
the host replies, which it does once the same interval has passed on the wall clock.
"""

import os
import time
from collections.abc import Iterator
from contextlib import contextmanager
from threading import Thread

from testbed.compute.client import DOORBELL_DEVICE

_INTERVAL = 0.02
_REQUEST = bytes(4)


def start_pacer() -> None:
    """In a guest, fork the process that keeps virtual time from running faster than the wall clock."""
    if os.fork():
        return
    try:
        os.setsid()  # shields it from Ctrl-C
        doorbell = os.open(DOORBELL_DEVICE, os.O_RDWR)
        while True:
            time.sleep(_INTERVAL)
            os.write(doorbell, _REQUEST)
            os.read(doorbell, len(_REQUEST))
    finally:
        os._exit(0)


@contextmanager
def serve_pacer() -> Iterator[tuple[int, int]]:
    """On the host, reply to a guest's pacer. Yield the descriptors for the guest's `doorbell` option."""
    request_read, request_write = os.pipe()
    reply_read, reply_write = os.pipe()
    thread = Thread(target=_reply, args=(request_read, reply_write), daemon=True)
    thread.start()
    try:
        yield request_write, reply_read
    finally:
        os.close(request_write)
        thread.join(timeout=1)
        os.close(reply_read)


def _reply(request_fd: int, reply_fd: int) -> None:
    with open(request_fd, "rb", buffering=0) as requests, open(reply_fd, "wb", buffering=0) as replies:
        due = 0.0
        while request := requests.read(len(_REQUEST)):
            now = time.monotonic()
            due = max(due + _INTERVAL, now)  # a guest that has fallen behind does not catch up
            time.sleep(due - now)
            replies.write(request)
