"""A minimal rtnetlink client that configures the network without spawning `ip` or `tc`.

Requests are queued and sent in batches. Only the last request of a batch sets NLM_F_ACK, since the kernel reports
errors regardless. Integers are in host byte order unless stated otherwise.
"""

import os
import socket
import struct
from collections.abc import Iterator

from testbed.engines.mininet.namespaces import use_netns

RTM_NEWLINK = 16
RTM_DELLINK = 17
RTM_GETLINK = 18
RTM_NEWADDR = 20
RTM_NEWROUTE = 24
RTM_NEWNEIGH = 28
RTM_NEWQDISC = 36
RTM_DELQDISC = 37
RTM_GETQDISC = 38
RTM_NEWTCLASS = 40
RTM_GETTCLASS = 42
RTM_NEWTFILTER = 44
RTM_GETTFILTER = 46

REQUEST = 0x1
ACK = 0x4
DUMP = 0x300
REPLACE = 0x100
EXCL = 0x200
CREATE = 0x400

_NLMSG_NOOP = 1
_NLMSG_ERROR = 2
_NLMSG_DONE = 3
_NLMSGHDR = struct.Struct("=IHHII")
_RTATTR = struct.Struct("=HH")
_NLA_F_NESTED = 0x8000
_NLM_F_ACK_TLVS = 0x200
_NLMSGERR_ATTR_MSG = 1
_SOL_NETLINK = 270
_NETLINK_CAP_ACK = 10
_NETLINK_EXT_ACK = 11
_MAX_BATCH_SIZE = 32_768
"""Maximum batch size in bytes, well below the socket's send buffer."""
_RECV_BUFFER_SIZE = 1 << 16
"""Receive buffer size in bytes: twice the largest datagram of a dump."""
_TIMEOUT = 10.0
"""Socket timeout in seconds. The kernel replies immediately, so a timeout indicates an error."""


def pack_attr(attr_type: int, payload: bytes, nested: bool = False) -> bytes:
    """Encode an attribute (struct rtattr), padded to four bytes."""
    if nested:
        attr_type |= _NLA_F_NESTED
    return _RTATTR.pack(4 + len(payload), attr_type) + payload + bytes(-len(payload) % 4)


def pack_u32(attr_type: int, value: int) -> bytes:
    """Encode a 32-bit unsigned integer attribute."""
    return pack_attr(attr_type, struct.pack("=I", value & 0xFFFFFFFF))


def pack_string(attr_type: int, value: str) -> bytes:
    """Encode a null-terminated string attribute."""
    return pack_attr(attr_type, value.encode() + b"\0")


def parse_attrs(data: bytes) -> dict[int, bytes]:
    """Parse attributes into payloads by type. If a type repeats, the last one wins."""
    result: dict[int, bytes] = {}
    while len(data) >= 4:
        length, attr_type = _RTATTR.unpack_from(data)
        if length < 4:
            break
        result[attr_type & ~_NLA_F_NESTED] = data[4:length]
        data = data[(length + 3) & ~3 :]
    return result


def pack_ifinfomsg(index: int, flags: int = 0, change: int = 0) -> bytes:
    """Encode the header of a link message (struct ifinfomsg)."""
    return struct.pack("=BxHiII", socket.AF_UNSPEC, 0, index, flags, change)


def pack_tcmsg(index: int, handle: int = 0, parent: int = 0, info: int = 0) -> bytes:
    """Encode the header of a qdisc, class or filter message (struct tcmsg)."""
    return struct.pack("=BxxxiIII", socket.AF_UNSPEC, index, handle, parent, info)


class Netlink:
    """A netlink socket bound to one network namespace."""

    def __init__(self, namespace: int, protocol: int = socket.NETLINK_ROUTE) -> None:
        with use_netns(namespace):
            self._socket = socket.socket(socket.AF_NETLINK, socket.SOCK_RAW, protocol)
        self._socket.settimeout(_TIMEOUT)
        self._socket.setsockopt(_SOL_NETLINK, _NETLINK_CAP_ACK, 1)
        self._socket.setsockopt(_SOL_NETLINK, _NETLINK_EXT_ACK, 1)
        self._sequence = 0
        self._queue: list[tuple[int, int, bytes, str]] = []

    def close(self) -> None:
        """Close the socket."""
        self._socket.close()

    def fileno(self) -> int:
        """Return the descriptor of the socket, which is non-blocking."""
        return self._socket.fileno()

    def post(self, msg_type: int, flags: int, body: bytes, label: str) -> None:
        """Queue a request. `label` identifies it in errors raised by `flush`."""
        self._queue.append((msg_type, flags, body, label))

    def flush(self) -> None:
        """Send the queued requests and wait for the kernel to process them.

        Raises:
            OSError: For the first failed request. Subsequent requests are still attempted.
        """
        queue = self._queue
        self._queue = []
        first_error: OSError | None = None
        while queue:
            size = 0
            count = 0
            while count < len(queue) and (count == 0 or size + len(queue[count][2]) < _MAX_BATCH_SIZE):
                size += _NLMSGHDR.size + len(queue[count][2])
                count += 1
            error = self._send_batch(queue[:count])
            first_error = first_error or error
            queue = queue[count:]
        if first_error:
            raise first_error

    def _send_batch(self, batch: list[tuple[int, int, bytes, str]]) -> OSError | None:
        labels: dict[int, str] = {}
        packet = b""
        for position, (msg_type, flags, body, label) in enumerate(batch, start=1):
            is_last = position == len(batch)
            packet += self._pack_message(msg_type, flags | REQUEST | (ACK if is_last else 0), body)
            labels[self._sequence] = label
        last_sequence = self._sequence
        self._socket.send(self._frame(packet, last_sequence))
        first_error: OSError | None = None
        while True:
            for msg_type, sequence, flags, body in self._receive():
                if msg_type != _NLMSG_ERROR or sequence not in labels:
                    continue
                first_error = first_error or _parse_error(body, flags, labels[sequence])
                if sequence == last_sequence:
                    return first_error

    def _frame(self, packet: bytes, sequence: int) -> bytes:
        """Return the datagram for a batch whose last request has the given sequence number."""
        return packet

    def dump(self, msg_type: int, body: bytes, label: str) -> list[bytes]:
        """Send a dump request and return the bodies of all messages in the reply."""
        self.flush()
        self._socket.send(self._pack_message(msg_type, REQUEST | DUMP, body))
        request = self._sequence
        bodies: list[bytes] = []
        while True:
            # Drain the reply, so that it cannot be mistaken for the reply to the next request.
            for reply_type, sequence, flags, payload in self._receive():
                if sequence != request:
                    continue
                if reply_type == _NLMSG_DONE:
                    return bodies
                if reply_type == _NLMSG_ERROR:
                    if error := _parse_error(payload, flags, label):
                        raise error
                elif reply_type != _NLMSG_NOOP:
                    bodies.append(payload)

    def _pack_message(self, msg_type: int, flags: int, body: bytes) -> bytes:
        self._sequence += 1
        padding = bytes(-len(body) % 4)
        return _NLMSGHDR.pack(_NLMSGHDR.size + len(body), msg_type, flags, self._sequence, 0) + body + padding

    def _receive(self) -> Iterator[tuple[int, int, int, bytes]]:
        data = self._socket.recv(_RECV_BUFFER_SIZE)
        while len(data) >= _NLMSGHDR.size:
            length, msg_type, flags, sequence, _ = _NLMSGHDR.unpack_from(data)
            yield msg_type, sequence, flags, data[_NLMSGHDR.size : length]
            data = data[(length + 3) & ~3 :]


def _parse_error(body: bytes, flags: int, label: str) -> OSError | None:
    """Parse an NLMSG_ERROR body, including any extended ACK message. Return None on success."""
    (code,) = struct.unpack_from("=i", body)
    if code == 0:
        return None
    # Layout: error code, request header, attributes.
    message = b""
    if flags & _NLM_F_ACK_TLVS:
        message = parse_attrs(body[4 + _NLMSGHDR.size :]).get(_NLMSGERR_ATTR_MSG, b"")
    text = f"{label}: {os.strerror(-code)}"
    if message:
        detail = message.rstrip(b"\0").decode(errors="replace")
        text += f" ({detail})"
    return OSError(-code, text)
