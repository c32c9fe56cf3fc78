"""Execution of plans: padding crosses TCP connections between hosts, and time elapses within a host.

This module does not use PyTorch. See `testbed.system.padding` for the buffers.
"""

from __future__ import annotations

import math
import mmap
import queue
import socket
import struct
import threading
import time
from collections.abc import Callable, Sequence
from concurrent.futures import Future
from contextlib import suppress
from functools import partial
from typing import TYPE_CHECKING, Any

from .endpoint import Address, Endpoint, connect, make_key, start_thread

if TYPE_CHECKING:
    from testbed.network.nccl import Plan, Transfer

ZEROS = memoryview(mmap.mmap(-1, 16 << 20, flags=mmap.MAP_PRIVATE, prot=mmap.PROT_READ))
SINK = mmap.mmap(-1, 16 << 20, flags=mmap.MAP_PRIVATE)
RECEIVE_FLAGS = int(socket.MSG_TRUNC | socket.MSG_WAITALL)

FAILURES: list[BaseException] = []
"""Errors of collectives that the program has not seen yet."""


def raise_failure() -> None:
    """Raise the error of a failed collective in the program's thread."""
    if FAILURES:
        error = FAILURES[0]
        FAILURES.clear()
        raise error


class Worker:
    """A thread that runs tasks in order. Unlike an executor's, it does not delay the program's exit."""

    def __init__(self) -> None:
        self._tasks: queue.SimpleQueue[tuple[Callable[[], Any], Future[Any]]] = queue.SimpleQueue()
        start_thread(self._work)

    def submit(self, function: Callable[..., Any], *args: Any) -> Future[Any]:
        """Queue a call."""
        future: Future[Any] = Future()
        self._tasks.put((partial(function, *args), future))
        return future

    def _work(self) -> None:
        while True:
            self._run(*self._tasks.get())

    @staticmethod
    def _run(task: Callable[[], Any], future: Future[Any]) -> None:
        try:
            future.set_result(task())
        except Exception as error:
            future.set_exception(error)


class _Connection:
    """One end of a TCP connection, with a thread for the calls that block."""

    def __init__(self, open_socket: Callable[[], socket.socket], timeout: float) -> None:
        self._worker = Worker()
        self._socket: Future[socket.socket] = self._worker.submit(self._open, open_socket, timeout)
        self._last_send: Future[Any] = self._socket

    @staticmethod
    def _open(open_socket: Callable[[], socket.socket], timeout: float) -> socket.socket:
        sock = open_socket()
        sock.settimeout(None)  # Python's timeouts would defeat MSG_WAITALL
        sock.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        for option in (socket.SO_RCVTIMEO, socket.SO_SNDTIMEO):
            sock.setsockopt(socket.SOL_SOCKET, option, struct.pack("ll", math.ceil(timeout), 0))
        return sock

    def send(self, size: int) -> None:
        """Send without blocking. Waking the thread costs more than sending, so it gets only the overflow."""
        if self._last_send.done():
            self._last_send.result()
            with suppress(BlockingIOError):
                size -= self._socket.result().send(ZEROS[:size], socket.MSG_DONTWAIT)
        if size:
            self._last_send = self._worker.submit(self._send_all, size, self._last_send)

    def _send_all(self, size: int, previous: Future[Any]) -> None:
        previous.result()  # passes on its error
        while size:
            size -= self._socket.result().send(ZEROS[:size])

    def flush(self) -> None:
        """Wait until the kernel has accepted all bytes."""
        if self._last_send is not self._socket:  # the peer may exit before an unused connection is open
            self._last_send.result()

    def receive(self, size: int, piece: int, on_piece: Callable[[int], None]) -> Future[None]:
        """Start to discard `size` bytes, and report each piece."""
        return self._worker.submit(self._receive_all, size, piece, on_piece)

    def _receive_all(self, size: int, piece: int, on_piece: Callable[[int], None]) -> None:
        sock = self._socket.result()
        received = 0
        while received < size:
            # A call must not wait beyond the end of a piece, because the next may depend on this one.
            wanted = min(size - received, piece - received % piece, len(SINK))
            count = sock.recv_into(SINK, wanted, RECEIVE_FLAGS)
            if not count:
                raise ConnectionResetError("the peer closed the connection")
            received += count
            on_piece(count)

    def abort(self) -> None:
        """Make the peer's calls fail too."""
        with suppress(OSError):
            if self._socket.done():
                self._socket.result().shutdown(socket.SHUT_RDWR)


class _Relay:
    """The progress of a transfer, which sends as much as the received bytes allow."""

    def __init__(self, transfer: Transfer, outbound: Sequence[_Connection]) -> None:
        self._transfer = transfer
        self._outbound = outbound
        self._received = 0
        self._sent = 0
        self._lock = threading.Lock()

    def advance(self, received: int) -> None:
        with self._lock:
            self._received += received
            start = self._sent
            self._sent = self._transfer.count_sendable(self._received)
            streams = len(self._outbound)
            pieces = math.ceil((self._sent - start) / self._transfer.piece)
            for index in range(min(pieces, streams)):
                stream = (start // self._transfer.piece + index) % streams
                before = self._transfer.count_on_stream(start, stream, streams)
                after = self._transfer.count_on_stream(self._sent, stream, streams)
                self._outbound[stream].send(after - before)


class Transport:
    """A rank's connections to its peers, which open on first use. It runs one plan at a time.

    Args:
        endpoint: This process's endpoint.
        peers: The address of each rank of the process group.
        name: A name that the transports of the peers share.
        streams: Connections for each peer and direction.
        interconnect: Bit/s within a host.
        timeout: Seconds to wait for a peer.
    """

    def __init__(
        self, endpoint: Endpoint, peers: Sequence[Address], name: str, streams: int, interconnect: float, timeout: float
    ) -> None:
        self._endpoint = endpoint
        self._peers = peers
        self._rank = peers.index(endpoint.address)
        self._name = name
        self._streams = streams
        self._interconnect = interconnect
        self._timeout = timeout
        self._links: dict[tuple[int, int], list[_Connection]] = {}
        self._error: OSError | None = None

    def run(self, plan: Plan) -> None:
        """Block until the plan's bytes have been received, or accepted for sending.

        Raises:
            OSError: If a peer has failed, now or in an earlier plan.
        """
        if self._error:
            raise self._error
        try:
            self._run(plan)
        except OSError as error:
            self._error = TimeoutError("the peer did not respond") if isinstance(error, BlockingIOError) else error
            for link in self._links.values():
                for connection in link:
                    connection.abort()
            with suppress(OSError):
                self._notify(plan.release, self._error)
            raise self._error from None

    def _run(self, plan: Plan) -> None:
        self._notify(plan.notify)
        for peer in plan.wait_for:
            error = self._endpoint.take((self._name, peer), self._peers[peer], self._timeout)
            if error:
                raise error
        local_end = time.monotonic() + 8 * plan.local_bytes / self._interconnect
        receipts = []
        for transfer in plan.transfers:
            receipts += self._start(transfer)
        for receipt in receipts:
            receipt.result()
        for transfer in plan.transfers:
            for connection in self._get_link(self._rank, transfer.target, transfer.streams):
                connection.flush()
        if plan.local_bytes:
            time.sleep(max(0.0, local_end - time.monotonic()))
        self._notify(plan.release)

    def _notify(self, peers: Sequence[int], error: OSError | None = None) -> None:
        for peer in peers:
            self._endpoint.post(self._peers[peer], (self._name, self._rank), error)

    def _start(self, transfer: Transfer) -> list[Future[None]]:
        relay = _Relay(transfer, self._get_link(self._rank, transfer.target, transfer.streams))
        relay.advance(0)
        piece = transfer.size if transfer.target is None else transfer.piece
        receipts = []
        inbound = self._get_link(transfer.source, self._rank, transfer.streams)
        for stream, connection in enumerate(inbound):
            if size := transfer.count_on_stream(transfer.size, stream, len(inbound)):
                receipts.append(connection.receive(size, piece, relay.advance))
        return receipts

    def _get_link(self, source: int | None, target: int | None, streams: int | None) -> list[_Connection]:
        if source is None or target is None:
            return []
        link = self._links.setdefault((source, target), [])
        for stream in range(len(link), streams or self._streams):
            link.append(_Connection(partial(self._open, source, target, stream), self._timeout))
        return link[:streams]

    def _open(self, source: int, target: int, stream: int) -> socket.socket:
        key = make_key(self._name, source, stream)
        if source == self._rank:
            return connect(self._peers[target], key, self._timeout)
        sock: socket.socket = self._endpoint.take(key, self._peers[source], self._timeout)
        return sock
