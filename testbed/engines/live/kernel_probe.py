"""Tries parts of the kernel in a throw-away network namespace: `python -m testbed.engines.live.kernel_probe netem bbr`.

Prints JSON: for each name the kernel's error message, or "" if it works. It changes the namespace that it runs in.
"""

from __future__ import annotations

import json
import os
import re
import socket
import struct
import subprocess
import sys
from collections.abc import Callable, Sequence
from functools import partial

from testbed.emulation import netlink
from testbed.emulation.namespaces import current
from testbed.emulation.netlink import Netlink, attribute, text, traffic
from testbed.emulation.queues import DISCIPLINES
from testbed.network.model import Channel
from testbed.paths import IMPORTED_FROM

TIMEOUT = 20.0
"""seconds; one or two are usual where the kernel has to load modules."""
_LOOPBACK = 1
_ROOT, _HANDLE = 0xFFFFFFFF, 0x10000
_KIND, _OPTIONS = 1, 2
_LINK_INFO, _LINK_KIND = 18, 1
_GENERIC, _CONTROL, _GET_FAMILY, _FAMILY_NAME = 16, 16, 3, 2
_FORWARDING = "/proc/sys/net/ipv4/ip_forward"


class CannotTry(Exception):
    """No network namespace can be created; the message is the kernel's."""


def try_parts(names: Sequence[str]) -> dict[str, str]:
    """Return for each of `names` (see `ATTEMPTS`) the kernel's error message, or "" if it works. CannotTry."""
    from testbed.engines.live.run_process import own_user  # so that it is tried with the rights that runs have

    isolated = ["unshare", *own_user(), "--pid", "--net", "--fork", "--kill-child"]
    command = [*isolated, sys.executable, "-m", "testbed.engines.live.kernel_probe", *names]
    try:
        done = subprocess.run(command, capture_output=True, text=True, timeout=TIMEOUT, cwd=IMPORTED_FROM, check=False)
    except subprocess.TimeoutExpired:
        raise CannotTry(f"the kernel did not answer within {TIMEOUT:g} s") from None
    if done.returncode:
        raise CannotTry(done.stderr.strip().rpartition("\n")[2].removeprefix("unshare: "))
    return dict(json.loads(done.stdout))


def _queue(kind: str, options: bytes, kernel: Netlink) -> None:
    body = text(_KIND, kind) + attribute(_OPTIONS, options)
    target = traffic(_LOOPBACK, _HANDLE, _ROOT)
    kernel.post(netlink.NEWQDISC, netlink.CREATE | netlink.EXCL, target + body, kind)
    kernel.flush()
    kernel.post(netlink.DELQDISC, 0, target, kind)
    kernel.flush()


def _pair(kernel: Netlink) -> None:
    info = attribute(_LINK_INFO, text(_LINK_KIND, "veth"))
    kernel.post(netlink.NEWLINK, netlink.CREATE | netlink.EXCL, netlink.link(0) + info, "veth")
    kernel.flush()


def _congestion(name: str, _: Netlink) -> None:
    with socket.socket() as connection:
        connection.setsockopt(socket.IPPROTO_TCP, socket.TCP_CONGESTION, name.encode())


def _setting(_: Netlink) -> None:
    with open(_FORWARDING, "w") as file:
        file.write("1")


def _switch(_: Netlink) -> None:
    """Look up the kernel's datapath of Open vSwitch, which also loads it."""
    body = struct.pack("=BBH", _GET_FAMILY, 1, 0) + text(_FAMILY_NAME, "ovs_datapath")
    with socket.socket(socket.AF_NETLINK, socket.SOCK_RAW, _GENERIC) as kernel:
        kernel.settimeout(TIMEOUT / 2)
        kernel.send(struct.pack("=IHHII", 16 + len(body), _CONTROL, netlink.REQUEST, 1, 0) + body)
        kind, code = struct.unpack_from("=4xH10xi", kernel.recv(1 << 16))
    if kind != _CONTROL:
        raise OSError(-code, os.strerror(-code))


_CHANNEL = Channel(rate=1e6, queue=30_000)
ATTEMPTS: dict[str, Callable[[Netlink], None]] = {
    "veth": _pair,
    "sysctl": _setting,
    "netem": partial(_queue, "netem", struct.pack("=6I", 0, 1000, 0, 0, 0, 0)),
    "htb": partial(_queue, "htb", attribute(2, struct.pack("=5I", 3, 10, 0, 0, 0))),
    **{queue.kind: partial(_queue, queue.kind, queue.write(_CHANNEL)) for queue in DISCIPLINES.values()},
    **{name: partial(_congestion, name) for name in ("cubic", "bbr", "reno")},
    "openvswitch": _switch,
}
"""What can be tried, by the kernel's names."""


def main(names: Sequence[str]) -> None:
    """Try each of `names` and print the errors."""
    kernel = Netlink(current())
    errors = {}
    for name in names:
        try:
            ATTEMPTS[name](kernel)
            errors[name] = ""
        except OSError as error:
            # the kernel's explanation, where it gives one, says more than the error code
            explained = re.search(r"\((.+)\)$", str(error.strerror))
            errors[name] = explained[1] if explained else str(error.strerror).removeprefix(f"{name}: ")
    print(json.dumps(errors))


if __name__ == "__main__":
    main(sys.argv[1:])
