"""Kernel feature probes: `python -m testbed.engines.live.kernel_probe netem bbr`.

The output is a JSON object that maps each feature to an error message, which is empty on success. Probes modify the
current network namespace, so run them in a temporary one.
"""

import json
import os
import re
import socket
import struct
import subprocess
import sys
from collections.abc import Callable, Sequence
from functools import partial

from testbed.engines.mininet import filters, netlink
from testbed.engines.mininet.namespaces import open_current_netns
from testbed.engines.mininet.netlink import Netlink, pack_attr, pack_string, pack_tcmsg
from testbed.engines.mininet.qdisc import encode_splitter
from testbed.engines.mininet.queues import QDISCS, encode_fq
from testbed.network.model import Channel
from testbed.network.sysctl import ECMP_FIELDS_KEY
from testbed.paths import IMPORT_ROOT

TIMEOUT = 20.0
"""Timeout for all probes, in seconds. Loading modules takes 1 to 2 s."""
_LOOPBACK = 1
_TC_H_ROOT, _HANDLE = 0xFFFFFFFF, 0x10000
_TCA_KIND, _TCA_OPTIONS = 1, 2
_IFLA_LINKINFO, _IFLA_INFO_KIND = 18, 1
_NETLINK_GENERIC, _GENL_ID_CTRL, _CTRL_CMD_GETFAMILY, _CTRL_ATTR_FAMILY_NAME = 16, 16, 3, 2
_IP_FORWARD = "/proc/sys/net/ipv4/ip_forward"


class ProbeError(Exception):
    """The probes could not run, usually because no network namespace can be created."""


def probe_features(names: Sequence[str]) -> dict[str, str]:
    """Probe kernel features with the privileges of a run, and return an error message (or "") for each.

    Raises:
        ProbeError: If the probe process fails or times out.
    """
    from testbed.engines.live.run_process import build_isolated_command

    command = [*build_isolated_command("testbed.engines.live.kernel_probe"), *names]
    try:
        proc = subprocess.run(command, capture_output=True, text=True, timeout=TIMEOUT, cwd=IMPORT_ROOT, check=False)
    except subprocess.TimeoutExpired:
        raise ProbeError(f"the kernel probe timed out after {TIMEOUT:g} s") from None
    if proc.returncode:
        raise ProbeError(proc.stderr.strip().rpartition("\n")[2].removeprefix("unshare: "))
    return dict(json.loads(proc.stdout))


def _probe_qdisc(kind: str, options: bytes, sock: Netlink) -> None:
    body = pack_string(_TCA_KIND, kind) + pack_attr(_TCA_OPTIONS, options)
    target = pack_tcmsg(_LOOPBACK, _HANDLE, _TC_H_ROOT)
    sock.post(netlink.RTM_NEWQDISC, netlink.CREATE | netlink.EXCL, target + body, kind)
    sock.flush()
    sock.post(netlink.RTM_DELQDISC, 0, target, kind)
    sock.flush()


def _probe_device(kind: str, sock: Netlink) -> None:
    info = pack_attr(_IFLA_LINKINFO, pack_string(_IFLA_INFO_KIND, kind))
    sock.post(netlink.RTM_NEWLINK, netlink.CREATE | netlink.EXCL, netlink.pack_ifinfomsg(0) + info, kind)
    sock.flush()


def _probe_ingress(name: str, request: bytes | None, sock: Netlink) -> None:
    """Add an ingress qdisc and, optionally, a filter."""
    sock.post(netlink.RTM_NEWQDISC, netlink.CREATE | netlink.EXCL, filters.pack_ingress_qdisc(_LOOPBACK), name)
    if request is not None:
        sock.post(netlink.RTM_NEWTFILTER, netlink.CREATE | netlink.EXCL, request, name)
    sock.post(netlink.RTM_DELQDISC, 0, filters.pack_ingress_qdisc(_LOOPBACK), name)
    sock.flush()


def _probe_congestion(name: str, _: Netlink) -> None:
    with socket.socket() as connection:
        connection.setsockopt(socket.IPPROTO_TCP, socket.TCP_CONGESTION, name.encode())


def _probe_sysctl(_: Netlink) -> None:
    with open(_IP_FORWARD, "w") as file:
        file.write("1")


def _probe_ecmp(_: Netlink) -> None:
    os.stat(f"/proc/sys/{ECMP_FIELDS_KEY}")


def _probe_openvswitch(_: Netlink) -> None:
    """Look up the Open vSwitch datapath netlink family, which also loads its module."""
    body = struct.pack("=BBH", _CTRL_CMD_GETFAMILY, 1, 0) + pack_string(_CTRL_ATTR_FAMILY_NAME, "ovs_datapath")
    with socket.socket(socket.AF_NETLINK, socket.SOCK_RAW, _NETLINK_GENERIC) as sock:
        sock.settimeout(TIMEOUT / 2)
        sock.send(struct.pack("=IHHII", 16 + len(body), _GENL_ID_CTRL, netlink.REQUEST, 1, 0) + body)
        kind, code = struct.unpack_from("=4xH10xi", sock.recv(1 << 16))
    if kind != _GENL_ID_CTRL:
        raise OSError(-code, os.strerror(-code))


_CHANNEL = Channel(rate=1e6, queue=30_000)
PROBES: dict[str, Callable[[Netlink], None]] = {
    "veth": partial(_probe_device, "veth"),
    "ifb": partial(_probe_device, "ifb"),
    "ingress": partial(_probe_ingress, "ingress", None),
    "u32": partial(_probe_ingress, "u32", filters.pack_classifier(_LOOPBACK, filters.INGRESS, [filters.ANY], 1)),
    "mirred": partial(_probe_ingress, "mirred", filters.pack_redirection(_LOOPBACK, _LOOPBACK)),
    "fq": partial(_probe_qdisc, "fq", encode_fq(10**6)),
    "tbf": partial(_probe_qdisc, "tbf", encode_splitter(10**6)),
    "sysctl": _probe_sysctl,
    "ecmp": _probe_ecmp,
    "netem": partial(_probe_qdisc, "netem", struct.pack("=6I", 0, 1000, 0, 0, 0, 0)),
    "htb": partial(_probe_qdisc, "htb", pack_attr(2, struct.pack("=5I", 3, 10, 0, 0, 0))),
    **{queue.kind: partial(_probe_qdisc, queue.kind, queue.encode(_CHANNEL)) for queue in QDISCS.values()},
    **{name: partial(_probe_congestion, name) for name in ("cubic", "bbr", "reno", "dctcp")},
    "openvswitch": _probe_openvswitch,
}
"""Probe function of each feature."""


def main(names: Sequence[str]) -> None:
    """Run the named probes and print their errors."""
    sock = Netlink(open_current_netns())
    errors = {}
    for name in names:
        try:
            PROBES[name](sock)
            errors[name] = ""
        except OSError as error:
            # Prefer the netlink extended ACK message to the errno text.
            match = re.search(r"\((.+)\)$", str(error.strerror))
            errors[name] = match[1] if match else str(error.strerror).removeprefix(f"{name}: ")
    print(json.dumps(errors))


if __name__ == "__main__":
    main(sys.argv[1:])
