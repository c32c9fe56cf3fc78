"""Background traffic generator: a single process that drives one TCP connection per flow."""

import os
import select
import socket
import time
from collections.abc import Iterator, Sequence
from contextlib import suppress
from dataclasses import dataclass, field
from typing import Any

from testbed.engines.mininet.build import get_address, get_namespace_fd
from testbed.engines.mininet.namespaces import connect
from testbed.network.traffic import Traffic
from testbed.system.padding import ZEROS

BASE_PORT = 6000
"""TCP port of the first flow. Subsequent flows use consecutive ports."""
_CONNECT_TIMEOUT = 30.0
"""Connection timeout in seconds."""
_CHUNK_SIZE = 1 << 17
"""Write size and receive low-water mark in bytes, large enough to avoid a wakeup per packet."""


@dataclass
class _Sender:
    tx: socket.socket
    rx: socket.socket
    transfers: Iterator[tuple[float, int]]
    next_transfer: tuple[float, int] = field(init=False)
    backlog: int = 0
    """Bytes that are due but not yet accepted by the kernel."""

    def __post_init__(self) -> None:
        self.next_transfer = next(self.transfers)


class BackgroundTraffic:
    """Background flows on a running network. The connections are idle until `send` is called."""

    def __init__(
        self, net: Any, traffic: Sequence[Traffic], schedules: Sequence[Iterator[tuple[float, int]]], congestion: str
    ) -> None:
        self._senders = [
            _Sender(*_connect(net, flow, BASE_PORT + index, congestion), schedule)
            for index, (flow, schedule) in enumerate(zip(traffic, schedules, strict=True))
        ]

    def list_connections(self) -> list[tuple[tuple[str, int], tuple[str, int]]]:
        """Return the address and port of both ends of each flow."""
        return [(sender.tx.getsockname(), sender.tx.getpeername()) for sender in self._senders]

    def send(self, start: float, end: float, stop_fd: int | None = None) -> None:
        """Run the schedules from `start` to `end` on the monotonic clock. Excess traffic is backlogged.

        A single earlier end may be sent on `stop_fd`, in seconds after `start`.
        """
        poll, payload, buffer = select.poll(), ZEROS[:_CHUNK_SIZE], bytearray(2 * _CHUNK_SIZE)
        by_fd = {sock.fileno(): sender for sender in self._senders for sock in (sender.tx, sender.rx)}
        for sender in self._senders:
            poll.register(sender.rx, select.POLLIN)
        if stop_fd is not None:
            poll.register(stop_fd, select.POLLIN)
        while (now := time.monotonic()) < end:
            for sender in self._senders:
                while start + sender.next_transfer[0] <= now:
                    sender.backlog += sender.next_transfer[1]
                    sender.next_transfer = next(sender.transfers)
                if sender.backlog:
                    poll.register(sender.tx, select.POLLOUT)
            # poll() rounds up to a millisecond, which is negligible compared with the length of a transfer.
            timeout = min([end, *(start + sender.next_transfer[0] for sender in self._senders)]) - now
            for fd, _ in poll.poll(max(0.0, timeout) * 1000):
                if fd == stop_fd:
                    poll.unregister(fd)
                    if line := os.read(fd, 4096):  # empty on EOF
                        end = start + float(line)
                    continue
                sender = by_fd[fd]
                if fd == sender.rx.fileno():
                    sender.rx.recv_into(buffer, 0, socket.MSG_TRUNC)
                else:
                    with suppress(BlockingIOError):  # possible under memory pressure, despite POLLOUT
                        sender.backlog -= sender.tx.send(payload[: sender.backlog])
                    if not sender.backlog:
                        poll.unregister(sender.tx)


def _connect(net: Any, traffic: Traffic, port: int, congestion: str) -> tuple[socket.socket, socket.socket]:
    """Connect source and target, and return the sending and the receiving socket, each in its host's namespace."""
    source, target = net[traffic.source], net[traffic.target]
    tx, rx = connect(get_namespace_fd(source), get_namespace_fd(target), (get_address(target), port), _CONNECT_TIMEOUT)
    rx.setsockopt(socket.SOL_SOCKET, socket.SO_RCVLOWAT, _CHUNK_SIZE)
    tx.setsockopt(socket.IPPROTO_TCP, socket.TCP_CONGESTION, congestion.encode())
    # A link may be down for longer than TCP keeps retransmitting by default.
    tx.setsockopt(socket.IPPROTO_TCP, socket.TCP_USER_TIMEOUT, 2**31 - 1)
    return tx, rx
