"""The test of the connections between hosts, which also measures their round-trip times.

Nothing is sent or parsed. The kernel completes a connection to a listening socket, and times the handshake.
"""

import asyncio
import os
import socket
import struct
from collections.abc import Mapping, Sequence
from contextlib import ExitStack
from pathlib import Path

from testbed.engines.hosts.profile import Profile
from testbed.network.model import Tcp
from testbed.node.wire.tcp_transport import SocketOptionError, configure_socket
from testbed.system.slurm import is_in_job

PROBE_TIMEOUT = 10.0
"""Seconds for all connections to one host. They allow for three lost SYN packets."""
NUM_PROBES = 3
_RTT_OFFSET = 68
"""Offset of `rtt`, in microseconds, in struct tcp_info."""


def open_ports(profile: Profile, address: str, sockets: ExitStack) -> str:
    """Listen on the ports of the host's nodes until `sockets` is closed. Return what prevents that, if anything."""
    try:
        for congestion in profile.congestion:
            with socket.socket() as sock:
                configure_socket(sock, Tcp(congestion))
    except SocketOptionError as error:
        return f"{error}; {_suggest_congestion_control()}"
    for port in profile.ports:
        try:
            sockets.enter_context(socket.create_server((address, port), backlog=socket.SOMAXCONN))
        except OSError as error:
            action = "free that port"
            if is_in_job():
                action += ", or keep other jobs off these nodes with sbatch --exclusive"
            return f"it cannot listen on port {port} ({os.strerror(error.errno or 0)}); {action}"
    return ""


def _suggest_congestion_control() -> str:
    try:
        allowed = Path("/proc/sys/net/ipv4/tcp_allowed_congestion_control").read_text().split()
    except OSError:
        allowed = ["reno"]  # every user may choose it
    as_root = "have root load it and add it to net.ipv4.tcp_allowed_congestion_control"
    return f"set network.tcp.congestion to {' or '.join(allowed)}, or {as_root}"


def probe_hosts(targets: Mapping[str, tuple[str, Sequence[int]]]) -> dict[str, float | str]:
    """Connect to the ports at each host's address, and return its RTT in seconds or the cause of the failure."""

    async def probe_all() -> list[float | str]:
        return await asyncio.gather(*(_probe_host(address, ports) for address, ports in targets.values()))

    return dict(zip(targets, asyncio.run(probe_all()), strict=True))


async def _probe_host(address: str, ports: Sequence[int]) -> float | str:
    deadline = asyncio.get_running_loop().time() + PROBE_TIMEOUT
    rtts = []
    for index, port in enumerate(NUM_PROBES * list(ports)):
        try:
            async with asyncio.timeout_at(deadline):
                rtts.append(await _time_handshake(address, port))
        except OSError as error:
            if index >= len(ports):  # every port has answered once
                break
            cause = os.strerror(error.errno).lower() if error.errno else f"no answer in {PROBE_TIMEOUT:g} s"
            return f"{address}:{port}, {cause}"
    return min(filter(None, rtts), default=0.0)  # the kernel may not time a handshake that was retransmitted


async def _time_handshake(address: str, port: int) -> float:
    with socket.socket() as sock:
        sock.setblocking(False)
        await asyncio.get_running_loop().sock_connect(sock, (address, port))
        info = sock.getsockopt(socket.IPPROTO_TCP, socket.TCP_INFO, 256)
    return float(struct.unpack_from("=I", info, _RTT_OFFSET)[0]) / 1e6
