"""Silent loss of a host, implemented with policy routing rules in the host's own namespace.

    1: from all iif w1-eth0 blackhole    incoming packets are dropped without a reply
    2: from all lookup local             moved from priority 0; loopback traffic keeps working
    3: from all blackhole                outgoing packets have no route

Interfaces, qdiscs, neighbour entries and routers are unchanged, so peers receive no error of any kind.
"""

import socket
import struct
from typing import Any
from weakref import WeakSet

from testbed.engines.mininet import netlink
from testbed.engines.mininet.netlink import pack_string, pack_u32
from testbed.engines.mininet.nodes import NlNode

_RTM_NEWRULE, _RTM_DELRULE = 32, 33
_FRA_IIFNAME, _FRA_PRIORITY = 3, 6
_FR_ACT_TO_TBL, _FR_ACT_BLACKHOLE = 1, 6
_RT_TABLE_LOCAL = 255
_unreachable: WeakSet[NlNode] = WeakSet()


def set_reachable(net: Any, host: str, reachable: bool) -> None:
    """Disconnect a host from the network or reconnect it. This is idempotent within a process.

    An unreachable host neither sends nor answers packets. Packets that it sent earlier, including those in the queue of
    its access link, are still delivered. Its sockets keep their state, and its own `connect` calls fail with EINVAL.

    Raises:
        OSError: If the kernel rejects a request.
    """
    node = net[host]
    if reachable == (node not in _unreachable):
        return
    rules = [
        _pack_rule(3, _FR_ACT_BLACKHOLE),
        _pack_rule(2, _FR_ACT_TO_TBL, _RT_TABLE_LOCAL),
        *(_pack_rule(1, _FR_ACT_BLACKHOLE) + pack_string(_FRA_IIFNAME, name) for name in node.intfNames()),
    ]
    default_rule = _pack_rule(0, _FR_ACT_TO_TBL, _RT_TABLE_LOCAL)
    added, deleted = ([default_rule], rules) if reachable else (rules, [default_rule])
    label = f"{host}: routing rule for an outage"
    for rule in added:
        node.netlink.post(_RTM_NEWRULE, netlink.CREATE | netlink.EXCL, rule, label)
    for rule in deleted:
        node.netlink.post(_RTM_DELRULE, 0, rule, label)
    node.netlink.flush()
    (_unreachable.discard if reachable else _unreachable.add)(node)


def _pack_rule(priority: int, action: int, table: int = 0) -> bytes:
    """Encode an IPv4 rule that matches all packets (struct fib_rule_hdr)."""
    return struct.pack("=8BI", socket.AF_INET, 0, 0, 0, table, 0, 0, action, 0) + pack_u32(_FRA_PRIORITY, priority)
