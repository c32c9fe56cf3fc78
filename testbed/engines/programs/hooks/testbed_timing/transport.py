"""Transfers of padding between the ranks of a process group, over `tcp.streams` connections for each pair.

As with NCCL's channels, each connection carries an equal part of every transfer, in the order in which the transfers
were started. A rank in a ring forwards each slice as soon as it has arrived. See `testbed.padding` for the buffers.
"""

from __future__ import annotations

import atexit
import math
import mmap
import queue
import socket
import struct
import threading
import time
import weakref
from collections.abc import Callable, Sequence
from contextlib import suppress
from functools import partial
from itertools import zip_longest
from typing import Any, NamedTuple

import torch
import torch.distributed as dist
from testbed_compute.device import SETTINGS  # type: ignore[import-not-found]

MIN_SLICE, MAX_SLICE, SLICES_PER_CHUNK = 32 << 10, 4 << 20, 16
"""Bounds on the bytes that a connection forwards at once. Small slices fill a ring sooner but take more CPU time."""
ZEROS = memoryview(mmap.mmap(-1, 16 << 20, flags=mmap.MAP_PRIVATE, prot=mmap.PROT_READ))
SINK = mmap.mmap(-1, MAX_SLICE, flags=mmap.MAP_PRIVATE)
POLL_INTERVAL = 0.02
"""Seconds between requests for a peer's address. A blocking request would block the program's own use of the store."""

_failures: list[Exception] = []
_finishing = threading.RLock()
_communicators: weakref.WeakKeyDictionary[Any, Communicator] = weakref.WeakKeyDictionary()


class Transfer(NamedTuple):
    """Bytes that a rank receives from one peer and sends to another."""

    source: int = 0
    received: int = 0
    target: int = 0
    sent: int = 0
    initial: int = 0
    """The part of `sent` that does not wait for received bytes."""
    lane: str = "ring"
    """Name of the connections, so that a pipeline's messages do not queue behind collectives."""


def raise_failure() -> None:
    """Raise the error of a failed transfer, which `Work.wait` cannot."""
    if _failures:
        error = _failures.pop()
        _failures.clear()
        raise dist.DistNetworkError(f"a transfer of a large tensor failed: {error!r}")


class _Connection:
    """One end of a TCP connection, with a thread that opens it and then works through a queue."""

    def __init__(self, open_socket: Callable[[], socket.socket], timeout: float) -> None:
        self.tasks: queue.SimpleQueue[Callable[[], None]] = queue.SimpleQueue()
        self._open, self._timeout = open_socket, timeout
        self._socket: socket.socket | None = None
        self._error: Exception | None = None
        threading.Thread(target=self._work, daemon=True).start()

    def _work(self) -> None:
        try:
            sock = self._open()
            sock.settimeout(None)  # Python's timeouts would defeat MSG_WAITALL
            sock.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
            for option in (socket.SO_RCVTIMEO, socket.SO_SNDTIMEO):
                sock.setsockopt(socket.SOL_SOCKET, option, struct.pack("ll", math.ceil(self._timeout), 0))
            self._socket = sock
        except (OSError, RuntimeError) as error:
            self._error = error
        while True:
            self.tasks.get()()

    def try_send(self, size: int) -> int:
        """Send up to `size` bytes from the calling thread without blocking, and return the number that remain."""
        with suppress(OSError):  # the connection's own thread waits, or reports the error
            return size - self._socket.send(ZEROS[:size], socket.MSG_DONTWAIT) if self._socket else size
        return size

    def move(self, size: int, is_sending: bool) -> None:
        """Send or discard `size` bytes. After an error, record it and return at once, so that no wait is endless."""
        while size and self._socket and not self._error:
            try:
                if is_sending:
                    size -= self._socket.send(ZEROS[:size])
                elif count := self._socket.recv_into(SINK, min(size, len(SINK)), socket.MSG_TRUNC | socket.MSG_WAITALL):
                    size -= count
                else:
                    raise ConnectionResetError("the peer closed the connection")
            except OSError as error:
                self._error = TimeoutError("the peer did not respond") if isinstance(error, BlockingIOError) else error
        if self._error:
            _failures.append(self._error)


class Communicator:
    """The connections of this rank within a process group, which are opened on first use."""

    def __init__(self, group: Any) -> None:
        self.ranks = dist.get_process_group_ranks(group)
        """Global rank of each member."""
        self._rank, self._store, self._streams = group.rank(), group.get_group_store(), SETTINGS.get("streams", 1)
        self._timeout = group._get_backend(torch.device("cpu")).options._timeout.total_seconds()
        self._links: dict[str, list[_Connection]] = {}
        self._lock = threading.Lock()

    def _get_link(self, lane: str, source: int, target: int) -> list[_Connection]:
        if (key := f"testbed/{lane}/{source}/{target}") not in self._links:
            open_socket = self._listen(key) if target == self._rank else self._make_connector(key)
            self._links[key] = [_Connection(open_socket, self._timeout) for _ in range(self._streams)]
        return self._links[key]

    def _listen(self, key: str) -> Callable[[], socket.socket]:
        listener = socket.create_server((socket.gethostname(), 0), backlog=self._streams)
        listener.settimeout(self._timeout)
        self._store.set(key, "{} {}".format(*listener.getsockname()))
        return lambda: listener.accept()[0]

    def _make_connector(self, key: str) -> Callable[[], socket.socket]:
        address: list[str] = []
        lock, deadline = threading.Lock(), time.monotonic() + self._timeout

        def connect() -> socket.socket:
            with lock:
                while not address and not self._store.check([key]):
                    if time.monotonic() > deadline:
                        raise TimeoutError("the peer did not join the collective")
                    time.sleep(POLL_INTERVAL)
                if not address:
                    address.extend(self._store.get(key).decode().split())
                    self._store.delete_key(key)  # the store may outlive the group
            return socket.create_connection((address[0], int(address[1])), self._timeout)

        return connect

    def start(self, transfers: Sequence[Transfer], on_finish: Callable[[], None]) -> None:
        """Start transfers, and call `on_finish` once all bytes have been received, or accepted for sending."""
        pending = [1 + self._streams * sum(bool(item.sent) + bool(item.received) for item in transfers)]

        def finish_part() -> None:
            with self._lock:
                pending[0] -= 1
                is_last = not pending[0]
            if is_last:
                with _finishing:
                    on_finish()

        with self._lock:
            for item in transfers:
                received, sent, initial = (
                    math.ceil(n / self._streams) for n in (item.received, item.sent, item.initial)
                )
                step = min(MAX_SLICE, max(MIN_SLICE, (initial or sent // len(self.ranks)) // SLICES_PER_CHUNK))
                inbound = self._get_link(item.lane, item.source, self._rank) if received else []
                outbound = self._get_link(item.lane, self._rank, item.target) if sent else []
                for source, target in zip_longest(inbound, outbound):
                    relay = _Relay(target, sent - initial, step) if target else None
                    if source:
                        source.tasks.put(partial(_receive, source, received, relay, finish_part))
                    if relay:
                        target.tasks.put(partial(relay.send, initial, finish_part))
        finish_part()


class _Relay:
    """The outgoing part of a transfer on one connection, `remaining` bytes of which wait for incoming bytes."""

    def __init__(self, link: _Connection, remaining: int, step: int) -> None:
        self.remaining, self.step, self._link = remaining, step, link
        self._backlog: queue.SimpleQueue[int] = queue.SimpleQueue()
        self.forward(0)

    def forward(self, size: int) -> None:
        """Pass on received bytes. Waking the sending thread costs more than sending, so it gets only the overflow."""
        size = min(size, self.remaining)
        if size and (overflow := self._link.try_send(size)):
            self._backlog.put(overflow)
        self.remaining -= size
        if not self.remaining:
            self._backlog.put(0)

    def send(self, initial: int, done: Callable[[], None]) -> None:
        """Send the initial bytes, and then the overflow until all bytes have been forwarded."""
        self._link.move(initial, is_sending=True)
        while size := self._backlog.get():
            self._link.move(size, is_sending=True)
        done()


def _receive(link: _Connection, total: int, relay: _Relay | None, done: Callable[[], None]) -> None:
    while relay and relay.remaining:
        link.move(size := min(total, relay.step), is_sending=False)
        relay.forward(size)
        total -= size
    link.move(total, is_sending=False)
    done()


def get_communicator(group: Any) -> Communicator:
    """Return the communicator of a process group."""
    if group not in _communicators:
        _communicators[group] = Communicator(group)
    return _communicators[group]


@atexit.register
def _wait_for_callbacks() -> None:
    """Keep the interpreter alive while a thread completes a future, which would abort the process."""
    _finishing.acquire(timeout=10)
