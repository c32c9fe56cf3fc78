"""Resetting of a host's TCP connections through sock_diag(7), as `ss --kill` does."""

import socket
import struct
from collections.abc import Collection
from contextlib import closing, suppress

from testbed.engines.mininet.netlink import Netlink

type Endpoint = tuple[str, int]
"""IPv4 address and port."""
type Connection = tuple[Endpoint, Endpoint]

_NETLINK_SOCK_DIAG = 4
_SOCK_DIAG_BY_FAMILY, _SOCK_DESTROY = 20, 21
_TCP_TIME_WAIT, _TCP_CLOSE, _TCP_LISTEN = 6, 7, 10
_STATES = 0xFFF & ~(1 << _TCP_TIME_WAIT | 1 << _TCP_CLOSE | 1 << _TCP_LISTEN)
_SOCKET_ID = struct.Struct("!HH4s12x4s12x12x")
"""The ports and IPv4 addresses in a struct inet_diag_sockid."""


def reset_connections(namespace: int, keep: Collection[Connection] = ()) -> None:
    """Abort the TCP connections in a network namespace, except for `keep`. This discards unsent data and sends an RST.

    Raises:
        OSError: If the kernel lacks CONFIG_INET_DIAG_DESTROY.
    """
    with closing(Netlink(namespace, _NETLINK_SOCK_DIAG)) as diag:
        for family in (socket.AF_INET, socket.AF_INET6):
            request = struct.pack("=BBxxI", family, socket.IPPROTO_TCP, _STATES)
            for reply in diag.dump(_SOCK_DIAG_BY_FAMILY, request + bytes(_SOCKET_ID.size), "listing sockets"):
                socket_id = reply[4 : 4 + _SOCKET_ID.size]
                port, peer_port, address, peer_address = _SOCKET_ID.unpack(socket_id)
                local, peer = (socket.inet_ntoa(address), port), (socket.inet_ntoa(peer_address), peer_port)
                if (local, peer) not in keep and (peer, local) not in keep:
                    diag.post(_SOCK_DESTROY, 0, request + socket_id, "resetting a connection")
                    with suppress(FileNotFoundError):  # it has closed in the meantime
                        diag.flush()
