"""What the kernel has sent on a connection, as reported by TCP_INFO."""

from __future__ import annotations

import socket
import struct
from dataclasses import dataclass

_SEGMENTS, _BYTES, _AGAIN = 136, 200, 208
"""byte offsets of `segs_out`, `bytes_sent` and `bytes_retrans` in the kernel's struct tcp_info."""


@dataclass(frozen=True)
class Sent:
    """Traffic in one direction between two nodes."""

    bytes: int = 0
    """TCP payload, including retransmissions."""
    again: int = 0
    """bytes retransmitted."""
    segments: int = 0
    """packets, including acknowledgements."""

    def __add__(self, other: Sent) -> Sent:
        return Sent(self.bytes + other.bytes, self.again + other.again, self.segments + other.segments)

    def __sub__(self, other: Sent) -> Sent:
        return Sent(self.bytes - other.bytes, self.again - other.again, self.segments - other.segments)


def sent_on(sock: socket.socket) -> Sent:
    """Return the totals since the connection was made. It must not be closed yet."""
    info = sock.getsockopt(socket.IPPROTO_TCP, socket.TCP_INFO, 256)
    (segments,) = struct.unpack_from("=I", info, _SEGMENTS)
    sent, again = struct.unpack_from("=QQ", info, _BYTES)
    return Sent(sent, again, segments)
