"""Per-connection transmit counters from TCP_INFO."""

import socket
import struct
from dataclasses import dataclass

_SEGS_OUT_OFFSET, _BYTES_SENT_OFFSET = 136, 200
"""Offsets of `segs_out` and `bytes_sent` in struct tcp_info. `bytes_retrans` follows `bytes_sent`."""


@dataclass(frozen=True)
class TcpStats:
    """Transmit counters for one direction."""

    bytes: int = 0
    """TCP payload, including retransmissions."""
    bytes_retrans: int = 0
    """Retransmitted bytes."""
    segments: int = 0
    """Segments sent, including ACKs."""

    def __add__(self, other: TcpStats) -> TcpStats:
        return TcpStats(
            self.bytes + other.bytes, self.bytes_retrans + other.bytes_retrans, self.segments + other.segments
        )

    def __sub__(self, other: TcpStats) -> TcpStats:
        return TcpStats(
            self.bytes - other.bytes, self.bytes_retrans - other.bytes_retrans, self.segments - other.segments
        )

    def to_row(self) -> dict[str, int]:
        """Return the counters, keyed by their column names in the `connections` table."""
        return {"bytes": self.bytes, "again": self.bytes_retrans, "segments": self.segments}


def read_tcp_stats(sock: socket.socket) -> TcpStats:
    """Read the cumulative counters of an open socket."""
    info = sock.getsockopt(socket.IPPROTO_TCP, socket.TCP_INFO, 256)
    (segments,) = struct.unpack_from("=I", info, _SEGS_OUT_OFFSET)
    sent, retransmitted = struct.unpack_from("=QQ", info, _BYTES_SENT_OFFSET)
    return TcpStats(sent, retransmitted, segments)
