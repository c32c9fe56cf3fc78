"""Mininet links and interfaces, created over netlink.

These classes are API-compatible with their Mininet base classes. Changes are queued on the node's netlink socket, which
is flushed before any command runs on the node.
"""

import inspect
import shutil
import socket
import struct
from itertools import count
from typing import Any

from testbed.engines.mininet import netlink
from testbed.engines.mininet.mininet_compat import Link, TCIntf
from testbed.engines.mininet.netlink import pack_attr, pack_string, pack_u32, parse_attrs
from testbed.engines.mininet.nodes import NlNode
from testbed.network.plan import FIRST_IFINDEX, VethEnd, VethPair

# See rtnetlink(7).
_IFF_UP = 1
_IFLA_ADDRESS = 1
_IFLA_IFNAME = 3
_IFLA_OPERSTATE = 16
_IFLA_LINKINFO = 18
_IFLA_NET_NS_FD = 28
_IFLA_MTU = 4
_IFLA_GSO_MAX_SEGS = 40
_IFLA_INFO_KIND = 1
_IFLA_INFO_DATA = 2
_VETH_INFO_PEER = 1
_IFA_ADDRESS = 1
_IFA_LOCAL = 2
_IF_OPER_UP = 6
_IFINFOMSG_SIZE = 16

LOOPBACK_IFINDEX = 1
"""The interface index of `lo` in every namespace."""
_ifindex_counter = count(FIRST_IFINDEX + 10_000_000)
"""Interface index allocator for links added outside a plan."""
_SHAPING_PARAMS = ("bw", "delay", "loss", "max_queue_size")
"""Parameters without any of which `TCIntf.config` leaves the qdiscs alone."""


class NlIntf(TCIntf):  # type: ignore[misc]
    """An interface with a preassigned index, configured through the node's netlink socket."""

    index: int
    link: Any
    ip: str | None
    mac: str | None
    later_stages: list[tuple[NlNode, str]]
    """Node and name of the other devices that shape the packets which this interface sends."""

    def config(self, mac: str | None = None, up: bool = True, **params: Any) -> dict[str, Any]:
        """Initialise a new interface, or configure it like a stock `TCIntf`, which replaces its qdiscs using tc."""
        if "index" not in params:
            return self._reconfigure(mac=mac, up=up, **params)
        self.index = params.pop("index")  # the MAC address was set when the pair was created
        self.later_stages = []
        if address := params.pop("ip", None):
            self.setIP(address)
        if up:
            self.set_state(up=True)
        if any(name in params for name in _SHAPING_PARAMS):
            return self._reconfigure(up=up, **params)
        return {}

    def _reconfigure(self, **params: Any) -> dict[str, Any]:
        """Call `TCIntf.config`, after rejecting what it would silently ignore."""
        known = {*inspect.signature(TCIntf.config).parameters, "mac", "ip", "ifconfig", "up", "disable_gro"}
        for name in params:
            if name not in known:
                raise ValueError(f"{self.name}: unknown parameter {name}; use e.g. config(bw=10, delay='5ms', loss=1)")
        bandwidth = params.get("bw")
        if bandwidth is not None and (isinstance(bandwidth, str) or not 0 < bandwidth <= self.bwParamMax):
            raise ValueError(f"{self.name}: bw must be a positive number of Mbit/s, at most {self.bwParamMax}")
        if shutil.which("tc") is None:
            raise RuntimeError("tc is not installed; on Debian, run: sudo apt-get install iproute2")
        result = super().config(**params)
        if result is None:
            if params.keys() & {*_SHAPING_PARAMS, "jitter"}:
                raise ValueError(f"{self.name}: the qdiscs are unchanged; also give bw or delay")
            return {}
        for node, device in self.later_stages:
            node.cmd("tc qdisc del dev", device, "root")
        return dict(result)

    def setIP(self, ipstr: str, prefixLen: int | None = None) -> None:
        """Add an IPv4 address."""
        if "/" in ipstr:
            ipstr, prefix_length = ipstr.split("/")
            prefixLen = int(prefix_length)
        if prefixLen is None:
            raise ValueError(f"{self.name}: no prefix length for {ipstr}")
        self.ip = ipstr
        self.prefixLen = prefixLen
        add_address(self.node, self.index, ipstr, prefixLen)

    def setMAC(self, macstr: str) -> None:
        """Change the MAC address."""
        self.mac = macstr
        body = netlink.pack_ifinfomsg(self.index) + pack_attr(_IFLA_ADDRESS, pack_mac(macstr))
        self._set_link(body, f"hardware address {macstr}")

    def isUp(self, setUp: bool = False) -> bool:
        """Return whether the interface is operational, or bring it up if `setUp` is true."""
        if setUp:
            self.set_state(up=True)
            return True
        return read_oper_states(self.node).get(self.index, False)

    def set_state(self, up: bool) -> None:
        """Bring the interface up or down."""
        if up:
            self._set_link(netlink.pack_ifinfomsg(self.index, _IFF_UP, _IFF_UP), "up")
        else:
            self._set_link(netlink.pack_ifinfomsg(self.index, 0, _IFF_UP), "down")

    def set_gso_max_segs(self, segments: int) -> None:
        """Set the maximum number of segments per GSO packet."""
        body = netlink.pack_ifinfomsg(self.index) + pack_u32(_IFLA_GSO_MAX_SEGS, segments)
        self._set_link(body, f"gso_max_segs {segments}")

    def set_mtu(self, mtu: int) -> None:
        """Set the maximum size of an IP packet in bytes."""
        self._set_link(netlink.pack_ifinfomsg(self.index) + pack_u32(_IFLA_MTU, mtu), f"mtu {mtu}")

    def _set_link(self, body: bytes, label: str) -> None:
        self.node.netlink.post(netlink.RTM_NEWLINK, 0, body, f"{self.node.name} {self.name}: {label}")

    def updateIP(self) -> str | None:
        """Return the cached IP address. It is never changed externally, so no kernel query is needed."""
        return self.ip

    def updateMAC(self) -> str | None:
        """Return the cached MAC address. It is never changed externally, so no kernel query is needed."""
        return self.mac

    def updateAddr(self) -> tuple[str | None, str | None]:
        """Return the IP and the MAC address."""
        return self.updateIP(), self.updateMAC()

    def delete(self) -> None:
        """Delete the veth pair, unless it was already deleted through its peer."""
        if self.link is not None:
            self.node.netlink.flush()
            if self.index in read_oper_states(self.node):
                label = f"{self.node.name} {self.name}: delete"
                self.node.netlink.post(netlink.RTM_DELLINK, 0, netlink.pack_ifinfomsg(self.index), label)
                self.node.netlink.flush()
        self.node.delIntf(self)
        self.link = None

    def status(self) -> str:
        """Return OK, DOWN or MISSING."""
        states = read_oper_states(self.node)
        if self.index not in states:
            return "MISSING"
        if states[self.index]:
            return "OK"
        return "DOWN"


class NlLink(Link):  # type: ignore[misc]
    """A veth pair, created directly in its two namespaces by a single netlink request."""

    def __init__(self, node1: Any, node2: Any, veth: VethPair | None = None, **params: Any) -> None:
        """Create the link as specified by `veth`, or with generated names and indices and no addresses."""
        params["intf"] = NlIntf
        params1 = dict(params.pop("params1", None) or {})
        params2 = dict(params.pop("params2", None) or {})
        if veth is not None:
            params.update(intfName1=veth.a.interface, addr1=veth.a.mac)
            params.update(intfName2=veth.b.interface, addr2=veth.b.mac)
            params1.update(index=veth.a.index, ip=_format_address(node1, veth.a))
            params2.update(index=veth.b.index, ip=_format_address(node2, veth.b))
        # With known indices, later requests can be queued without asking the kernel.
        params1.setdefault("index", next(_ifindex_counter))
        params2.setdefault("index", next(_ifindex_counter))
        self._indices = (params1["index"], params2["index"])
        super().__init__(node1, node2, params1=params1, params2=params2, **params)

    def makeIntfPair(
        self, name1: str, name2: str, mac1: str, mac2: str, node1: NlNode, node2: NlNode, **_: Any
    ) -> None:
        """Create the veth pair synchronously. Called by the base class constructor."""
        index1, index2 = self._indices
        peer = _pack_interface(index2, name2, mac2) + pack_u32(_IFLA_NET_NS_FD, node2.namespace)
        link_info = pack_string(_IFLA_INFO_KIND, "veth")
        link_info += pack_attr(_IFLA_INFO_DATA, pack_attr(_VETH_INFO_PEER, peer))
        body = _pack_interface(index1, name1, mac1) + pack_attr(_IFLA_LINKINFO, link_info)
        label = f"link {node1.name} {name1} to {node2.name} {name2}"
        node1.netlink.post(netlink.RTM_NEWLINK, netlink.CREATE | netlink.EXCL, body, label)
        node1.netlink.flush()


def pack_ifb(index: int, name: str) -> bytes:
    """Encode the creation of an ifb device, which queues the packets that are redirected to it, then returns them."""
    link_info = pack_attr(_IFLA_LINKINFO, pack_string(_IFLA_INFO_KIND, "ifb"))
    return netlink.pack_ifinfomsg(index, _IFF_UP, _IFF_UP) + pack_string(_IFLA_IFNAME, name) + link_info


def add_address(node: NlNode, index: int, address: str, prefix_length: int) -> None:
    """Queue an IPv4 address for interface `index`."""
    packed = socket.inet_aton(address)
    body = struct.pack("=BBBBI", socket.AF_INET, prefix_length, 0, 0, index)  # struct ifaddrmsg
    body += pack_attr(_IFA_LOCAL, packed) + pack_attr(_IFA_ADDRESS, packed)
    label = f"{node.name}: address {address}/{prefix_length}"
    node.netlink.post(netlink.RTM_NEWADDR, netlink.CREATE | netlink.REPLACE, body, label)


def read_oper_states(node: NlNode) -> dict[int, bool]:
    """Return whether each interface is operational (IF_OPER_UP), by index. IFF_UP alone does not imply this."""
    states = {}
    for body in node.netlink.dump(netlink.RTM_GETLINK, netlink.pack_ifinfomsg(0), f"{node.name}: interfaces"):
        (index,) = struct.unpack_from("=i", body, 4)
        attributes = parse_attrs(body[_IFINFOMSG_SIZE:])
        state = attributes.get(_IFLA_OPERSTATE, b"\0")[0]
        states[index] = index == LOOPBACK_IFINDEX or state == _IF_OPER_UP  # the state of `lo` is always "unknown"
    return states


def _format_address(node: NlNode, end: VethEnd) -> str | None:
    """Return the address of an interface in CIDR notation, or None for a switch port."""
    if not node.has_ip:
        return None
    return f"{end.address}/{end.prefix_length}"


def _pack_interface(index: int, name: str, mac: str) -> bytes:
    return netlink.pack_ifinfomsg(index) + pack_string(_IFLA_IFNAME, name) + pack_attr(_IFLA_ADDRESS, pack_mac(mac))


def pack_mac(address: str) -> bytes:
    """Encode a MAC address such as "02:00:00:00:00:01"."""
    return bytes.fromhex(address.replace(":", ""))
