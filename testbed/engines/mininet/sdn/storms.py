"""Detection of frames that circulate in a loop of switches."""

import ctypes
import socket
import struct
from collections import Counter

from testbed.engines.mininet.namespaces import use_netns
from testbed.network.plan import Plan

MAX_COPIES = 20
"""Number of times that a port may receive a frame, beyond the times that a host sent it."""
_MAX_ENTRIES = 100_000
_SNAP_LENGTH = 96
_ETH_P_ALL = 3
_SO_ATTACH_FILTER = 26
_SOL_PACKET = 263
_PACKET_IGNORE_OUTGOING = 23
_LOAD_HALF, _LOAD_BYTE, _JUMP_EQUAL, _JUMP_SET, _RETURN = 0x28, 0x30, 0x15, 0x45, 0x06
_FILTER = (
    (_LOAD_HALF, 0, 0, 12),  # EtherType
    (_JUMP_EQUAL, 7, 0, 0x88CC),  # LLDP: reject
    (_JUMP_EQUAL, 0, 5, 0x0800),  # not IPv4: accept
    (_LOAD_BYTE, 0, 0, 23),  # IP protocol
    (_JUMP_EQUAL, 3, 0, socket.IPPROTO_ICMP),
    (_JUMP_EQUAL, 0, 3, socket.IPPROTO_TCP),
    (_LOAD_BYTE, 0, 0, 47),  # TCP flags
    (_JUMP_SET, 0, 1, 0x02),  # SYN
    (_RETURN, 0, 0, _SNAP_LENGTH),
    (_RETURN, 0, 0, 0),
)
"""Classic BPF program that selects the frames with which hosts make contact: ARP, ICMP and TCP's SYN."""


class StormDetector:
    """A packet socket that counts how often each port of the switches receives the same frame of a host."""

    def __init__(self, plan: Plan, namespace: int) -> None:
        self._hosts = {host.name for host in plan.hosts}
        self._hops: dict[str, tuple[str, str]] = {}
        """Sending and receiving node, by receiving interface."""
        for veth in plan.veth_pairs:
            self._hops[veth.a.interface] = veth.b.node, veth.a.node
            self._hops[veth.b.interface] = veth.a.node, veth.b.node
        self._sent: Counter[bytes] = Counter()
        self._received: Counter[tuple[str, bytes]] = Counter()
        with use_netns(namespace):
            self._socket = socket.socket(socket.AF_PACKET, socket.SOCK_RAW, socket.htons(_ETH_P_ALL))
        program = ctypes.create_string_buffer(b"".join(struct.pack("HBBI", *step) for step in _FILTER))
        descriptor = struct.pack("HP", len(_FILTER), ctypes.addressof(program))
        self._socket.setsockopt(socket.SOL_SOCKET, _SO_ATTACH_FILTER, descriptor)
        self._socket.setsockopt(_SOL_PACKET, _PACKET_IGNORE_OUTGOING, 1)

    def fileno(self) -> int:
        """Return a descriptor that is readable when `inspect_frame` would not block."""
        return self._socket.fileno()

    def inspect_frame(self) -> str | None:
        """Count the next frame, and return an error message if it is part of a storm."""
        frame, (interface, *_) = self._socket.recvfrom(_SNAP_LENGTH)
        if interface not in self._hops:
            return None
        sender, receiver = self._hops[interface]
        if len(self._sent) + len(self._received) > _MAX_ENTRIES:
            self._sent.clear()
            self._received.clear()
        if sender in self._hosts:
            self._sent[frame] += 1
        elif frame in self._sent:
            self._received[interface, frame] += 1
        if self._received[interface, frame] <= self._sent[frame] + MAX_COPIES:
            return None
        kind = "broadcast storm" if frame[0] & 1 else "forwarding loop"
        return (
            f"the controller caused a {kind}: the same frame went from {sender} to {receiver} over {MAX_COPIES} times; "
            "flood only along a spanning tree, or use a network without loops"
        )
