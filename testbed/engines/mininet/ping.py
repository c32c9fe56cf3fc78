"""ICMP echo (ping) between hosts, with receive timestamps from the kernel."""

import select
import socket
import struct
import time
from dataclasses import dataclass, field
from typing import Any

from testbed.engines.mininet.namespaces import use_netns
from testbed.network.plan import ExpectedPath

_ECHO_REQUEST, _ECHO_REPLY = 8, 0
_SOL_RAW, _ICMP_FILTER = 255, 1
_SO_TIMESTAMPNS = 35
_HEADER = struct.Struct("!BBHHHQ")
"""Echo message: type, code, checksum, identifier, sequence number, and the probe ID as payload."""
_GRACE_PERIOD = 0.5
"""Time beyond the expected RTT after which a ping is considered lost, in seconds."""
ECHO_SIZE = 14 + 20 + _HEADER.size
"""Size of an echo frame in bytes."""


@dataclass
class Probe:
    """RTT measurements for one host pair."""

    path: ExpectedPath
    probe_id: int
    samples: list[float] = field(default_factory=list)
    """Measured RTTs in seconds."""


class Pinger:
    """A context manager that owns one raw ICMP socket per host."""

    def __init__(self, net: Any, hosts: tuple[str, ...]) -> None:
        self._sockets: dict[str, socket.socket] = {}
        self._addresses = {name: net.get(name).IP() for name in hosts}
        self._poll = select.poll()
        self._by_fd: dict[int, socket.socket] = {}
        for name in hosts:
            with use_netns(net.get(name).namespace):
                sock = socket.socket(socket.AF_INET, socket.SOCK_RAW, socket.IPPROTO_ICMP)
            sock.setblocking(False)
            sock.setsockopt(_SOL_RAW, _ICMP_FILTER, struct.pack("=I", ~(1 << _ECHO_REPLY) & 0xFFFFFFFF))
            sock.setsockopt(socket.SOL_SOCKET, _SO_TIMESTAMPNS, 1)
            self._sockets[name] = self._by_fd[sock.fileno()] = sock
            self._poll.register(sock, select.POLLIN)

    def __enter__(self) -> Pinger:
        return self

    def __exit__(self, *_: object) -> None:
        for sock in self._sockets.values():
            sock.close()

    def ping(self, probes: list[Probe]) -> list[Probe]:
        """Send one echo request per probe concurrently, record the RTTs and return the unanswered probes."""
        sent_at: dict[int, int] = {}
        pending = {probe.probe_id: probe for probe in probes}
        max_rtt = 0.0
        for probe in probes:
            expected = probe.path
            packet = _build_request(probe.probe_id)
            sent_at[probe.probe_id] = time.clock_gettime_ns(time.CLOCK_REALTIME)
            self._sockets[expected.source].sendto(packet, (self._addresses[expected.target], 0))
            max_rtt = max(max_rtt, expected.round_trip + 8 * expected.jitter)
        deadline = time.monotonic() + max_rtt + _GRACE_PERIOD
        while pending and (timeout := deadline - time.monotonic()) > 0:
            for fd, _ in self._poll.poll(timeout * 1000):
                probe_id, received_at = _receive_reply(self._by_fd[fd])
                if probe_id in pending:
                    pending.pop(probe_id).samples.append((received_at - sent_at[probe_id]) / 1e9)
        return list(pending.values())


def _build_request(probe_id: int) -> bytes:
    """Build an echo request with its Internet checksum (RFC 1071)."""
    packet = _HEADER.pack(_ECHO_REQUEST, 0, 0, 1, 1, probe_id)
    total = sum(struct.unpack(f"!{len(packet) // 2}H", packet))
    while total >> 16:
        total = (total & 0xFFFF) + (total >> 16)
    return _HEADER.pack(_ECHO_REQUEST, 0, ~total & 0xFFFF, 1, 1, probe_id)


def _receive_reply(sock: socket.socket) -> tuple[int, int]:
    """Receive a reply and return its probe ID and kernel timestamp (CLOCK_REALTIME, in nanoseconds)."""
    packet, ancillary, _, _ = sock.recvmsg(256, 64)
    offset = (packet[0] & 0xF) * 4
    if len(packet) < offset + _HEADER.size:
        return -1, 0
    probe_id = _HEADER.unpack_from(packet, offset)[-1]
    for level, cmsg_type, data in ancillary:
        if level == socket.SOL_SOCKET and cmsg_type == _SO_TIMESTAMPNS:
            seconds, nanoseconds = struct.unpack("=qq", data[:16])
            return probe_id, seconds * 1_000_000_000 + nanoseconds
    raise OSError("the kernel delivered an ICMP echo reply without a receive timestamp")
