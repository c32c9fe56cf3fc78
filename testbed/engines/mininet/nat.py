"""Source NAT on a site's router, configured over netlink. For the site 10.1.0.0/16, the nftables rules are:

    prerouting     ip saddr != 10.1.0.0/16 ip daddr 10.1.0.0/16 ct state ! established,related drop
                   ip saddr 10.1.0.0/16 ip daddr != 10.1.0.0/16 ct state invalid drop
    postrouting    ip saddr 10.1.0.0/16 ip daddr != 10.1.0.0/16 snat to 10.1.255.254

Connection tracking does not pick up a TCP connection in mid-stream, so its packets are invalid once its entry expires.

Peers see the router's address. Keepalives prevent the expiry. Local, transit and cross traffic are not affected.
"""

import socket
import struct
from collections.abc import Collection
from contextlib import closing
from typing import Any

from testbed.engines.mininet import netlink
from testbed.engines.mininet.netlink import Netlink, pack_attr, pack_string
from testbed.engines.mininet.sockets import Connection, Endpoint
from testbed.network.model import Network
from testbed.network.plan import Plan

_TIMEOUTS = (
    "tcp_timeout_established", "tcp_timeout_unacknowledged", "tcp_timeout_max_retrans", "tcp_timeout_fin_wait",
    "tcp_timeout_close_wait", "udp_timeout", "udp_timeout_stream",
)  # fmt: skip
"""The sysctls of connection tracking that end a connection on which data can still be sent."""
_TABLE = "site"
_NETLINK_NETFILTER, _SUBSYS_NFTABLES, _BATCH_BEGIN, _BATCH_END = 12, 10, 16, 17
_NEWTABLE, _NEWCHAIN, _NEWRULE = 0, 3, 6
_NLM_F_APPEND = 0x800
_CHAINS = {"prerouting": ("filter", 0, 0), "postrouting": ("nat", 4, 100)}
"""Type, hook number and priority of each chain."""
_NETWORK_HEADER, _TRANSPORT_HEADER = 1, 2
_PROTOCOL_OFFSET, _SOURCE_OFFSET, _DESTINATION_OFFSET = 9, 12, 16
_CT_INVALID, _CT_ESTABLISHED, _CT_RELATED = 1, 2, 4
_DROP, _ACCEPT = 0, 1
_VERDICT_REGISTER, _REGISTER = 0, 1


def enable_nat(net: Any, plan: Plan, network: Network, exempt: Collection[Connection] = ()) -> None:
    """Put the sites that have a `nat_timeout` behind NAT. Of the open TCP connections, only `exempt` keep working.

    Raises:
        OSError: If the kernel lacks nftables or connection tracking.
    """
    routers = {router.site: router for router in plan.routers}
    for site in network.sites:
        if site.nat_timeout is None:
            continue
        router = net[routers[site.name].name]
        try:
            _add_rules(router.namespace, socket.inet_aton(routers[site.name].address), exempt)
            settings = dict.fromkeys(_TIMEOUTS, round(site.nat_timeout)) | {"tcp_loose": 0, "tcp_be_liberal": 1}
            for name, value in settings.items():
                router.write_sysctl(f"net/netfilter/nf_conntrack_{name}", str(value))
        except OSError as error:
            hint = "load the kernel modules nft_ct, nft_nat and nft_chain_nat, or use the virtual engine"
            raise OSError(f"cannot put {site.name} behind NAT ({error}); {hint}") from error


class _Nftables(Netlink):
    """A netfilter socket that sends each batch of requests as one transaction."""

    def __init__(self, namespace: int) -> None:
        super().__init__(namespace, _NETLINK_NETFILTER)

    def create(self, msg_type: int, attrs: bytes, label: str) -> None:
        """Queue the creation of an IPv4 table, chain or rule."""
        header = struct.pack("!BBH", socket.AF_INET, 0, 0)
        self.post(_SUBSYS_NFTABLES << 8 | msg_type, netlink.CREATE | _NLM_F_APPEND, header + attrs, label)

    def _frame(self, packet: bytes, sequence: int) -> bytes:
        def pack(msg_type: int) -> bytes:  # with the awaited sequence number, so that a rejection ends the wait
            body = struct.pack("!BBH", socket.AF_UNSPEC, 0, _SUBSYS_NFTABLES)
            return struct.pack("=IHHII", 16 + len(body), msg_type, netlink.REQUEST, sequence, 0) + body

        return pack(_BATCH_BEGIN) + packet + pack(_BATCH_END)


def _add_rules(namespace: int, public_address: bytes, exempt: Collection[Connection]) -> None:
    def match_sides(outbound: bool) -> bytes:
        prefix = public_address[:2]
        source = _match(_NETWORK_HEADER, _SOURCE_OFFSET, prefix, outbound)
        return source + _match(_NETWORK_HEADER, _DESTINATION_OFFSET, prefix, not outbound)

    snat = _pack_expression("immediate", _REGISTER, pack_attr(1, public_address))
    snat += _pack_expression("nat", 0, socket.AF_INET, _REGISTER)
    rules = [
        *(("prerouting", _match_flow(*pair) + _verdict(_ACCEPT)) for a, b in exempt for pair in ((a, b), (b, a))),
        ("prerouting", match_sides(False) + _match_state(_CT_ESTABLISHED | _CT_RELATED, False) + _verdict(_DROP)),
        ("prerouting", match_sides(True) + _match_state(_CT_INVALID, True) + _verdict(_DROP)),
        ("postrouting", match_sides(True) + snat),
    ]
    table = pack_string(1, _TABLE)
    with closing(_Nftables(namespace)) as nft:
        nft.create(_NEWTABLE, table, "table")
        for name, (chain_type, hook, priority) in _CHAINS.items():
            attrs = pack_string(3, name) + pack_attr(4, _pack_fields(hook, priority)) + pack_string(7, chain_type)
            nft.create(_NEWCHAIN, table + attrs, f"{name} chain")
        for chain, expressions in rules:
            nft.create(_NEWRULE, table + pack_string(2, chain) + pack_attr(4, expressions), f"{chain} rule")
        nft.flush()


def _match_flow(source: Endpoint, destination: Endpoint) -> bytes:
    addresses = socket.inet_aton(source[0]) + socket.inet_aton(destination[0])
    return (
        _match(_NETWORK_HEADER, _PROTOCOL_OFFSET, bytes([socket.IPPROTO_TCP]))
        + _match(_NETWORK_HEADER, _SOURCE_OFFSET, addresses)
        + _match(_TRANSPORT_HEADER, 0, struct.pack("!HH", source[1], destination[1]))
    )


def _match(header: int, offset: int, value: bytes, equal: bool = True) -> bytes:
    return _pack_expression("payload", _REGISTER, header, offset, len(value)) + _compare(value, equal)


def _match_state(mask: int, is_set: bool) -> bytes:
    """Match packets whose connection tracking state is, or is not, in `mask`."""
    operands = pack_attr(1, struct.pack("=I", mask)), pack_attr(1, bytes(4))  # AND, then XOR
    load = _pack_expression("ct", _REGISTER, 0) + _pack_expression("bitwise", _REGISTER, _REGISTER, 4, *operands)
    return load + _compare(bytes(4), not is_set)


def _compare(value: bytes, equal: bool) -> bytes:
    return _pack_expression("cmp", _REGISTER, int(not equal), pack_attr(1, value))


def _verdict(code: int) -> bytes:
    return _pack_expression("immediate", _VERDICT_REGISTER, pack_attr(2, _pack_fields(code)))


def _pack_expression(name: str, *fields: int | bytes) -> bytes:
    """Encode an element of a rule, with its attributes in the order of their enum in linux/netfilter/nf_tables.h."""
    return pack_attr(1, pack_string(1, name) + pack_attr(2, _pack_fields(*fields)))


def _pack_fields(*fields: int | bytes) -> bytes:
    """Encode attributes of the types 1, 2, and so on. Integers are 32 bits in network byte order."""
    payloads = (struct.pack("!I", field) if isinstance(field, int) else field for field in fields)
    return b"".join(pack_attr(attr_type, payload) for attr_type, payload in enumerate(payloads, 1))
