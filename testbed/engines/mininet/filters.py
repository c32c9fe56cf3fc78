"""Netlink encoding of the u32 filters that steer packets to a class or to another device; see tc-u32(8)."""

import socket
import struct
from collections.abc import Sequence
from ipaddress import IPv4Network
from typing import NamedTuple

from testbed.engines.mininet.netlink import pack_attr, pack_string, pack_tcmsg, pack_u32

INGRESS, TC_H_INGRESS = 0xFFFF0000, 0xFFFFFFF1
"""Handle and parent of an ingress qdisc."""

_TCA_KIND, _TCA_OPTIONS = 1, 2
_TCA_U32_CLASSID, _TCA_U32_SEL, _TCA_U32_ACT = 1, 5, 7
_TCA_MIRRED_PARMS = 2
_TC_U32_TERMINAL, _TC_ACT_STOLEN, _TCA_EGRESS_REDIR = 1, 4, 1
_ETH_P_ALL, _ETH_P_IP = 0x0003, 0x0800
_ACK_HEADER_WORDS = (8, 11, 13, 15)
"""Lengths in 32-bit words of a TCP header with timestamps and up to three SACK blocks."""


class Key(NamedTuple):
    """A condition on one 32-bit word of a packet."""

    offset: int
    """Bytes from the start of the IP header."""
    mask: int
    value: int


ANY = Key(0, 0, 0)
"""The condition that every packet meets."""


def match_destination(subnet: str) -> list[Key]:
    """Return the condition for packets to a subnet such as "10.1.0.0/16"."""
    network = IPv4Network(subnet)
    return [Key(16, int(network.netmask), int(network.network_address))]


def match_pure_acks() -> list[list[Key]]:
    """Return alternative conditions for TCP segments that have no payload and no flag but ACK."""
    is_tcp = Key(8, 0x00FF0000, socket.IPPROTO_TCP << 16)
    return [
        [Key(0, 0x0F00FFFF, 0x05000000 | 20 + 4 * words), is_tcp, Key(32, 0xF0FF0000, words << 28 | 0x10 << 16)]
        for words in _ACK_HEADER_WORDS
    ]


def pack_classifier(index: int, qdisc: int, keys: Sequence[Key], target: int) -> bytes:
    """Encode a filter of `qdisc` on interface `index` that assigns the matching IPv4 packets to class `target`."""
    return _pack_filter(index, qdisc, _ETH_P_IP, keys, pack_u32(_TCA_U32_CLASSID, target))


def pack_ingress_qdisc(index: int) -> bytes:
    """Encode the ingress qdisc of an interface."""
    return pack_tcmsg(index, INGRESS, TC_H_INGRESS) + pack_string(_TCA_KIND, "ingress")


def pack_redirection(index: int, target: int) -> bytes:
    """Encode an ingress filter of interface `index` that redirects every packet to the ifb device `target`."""
    mirred = struct.pack("=2I4iI", 0, 0, _TC_ACT_STOLEN, 0, 0, _TCA_EGRESS_REDIR, target)
    parameters = pack_attr(_TCA_MIRRED_PARMS, mirred)
    action = pack_attr(1, pack_string(_TCA_KIND, "mirred") + pack_attr(_TCA_OPTIONS, parameters, nested=True))
    return _pack_filter(index, INGRESS, _ETH_P_ALL, [ANY], pack_attr(_TCA_U32_ACT, action))


def _pack_filter(index: int, parent: int, protocol: int, keys: Sequence[Key], verdict: bytes) -> bytes:
    selector = struct.pack("=3B13x", _TC_U32_TERMINAL, 0, len(keys))
    selector += b"".join(struct.pack("!2I", key.mask, key.value) + struct.pack("=2i", key.offset, 0) for key in keys)
    header = pack_tcmsg(index, 0, parent, 1 << 16 | socket.htons(protocol))  # priority 1
    return header + pack_string(_TCA_KIND, "u32") + pack_attr(_TCA_OPTIONS, pack_attr(_TCA_U32_SEL, selector) + verdict)
