"""The settings that a launcher such as torchrun passes in the environment, and the addresses that follow from them."""

import ipaddress
import os
import socket
import sys
from contextlib import suppress
from dataclasses import dataclass, field
from pathlib import Path

from testbed.errors import UserError
from testbed.network.model import Network
from testbed.node.wire.tcp_transport import BASE_PORT

TOKEN_VARIABLE = "TESTBED_TOKEN"
TLS_VARIABLE = "TESTBED_TLS"
LAUNCHER_VARIABLES = ("RANK", "WORLD_SIZE", "MASTER_ADDR", "MASTER_PORT")
ALL_INTERFACES = "0.0.0.0"
LOOPBACK = "127.0.0.1"
GUIDE = "docs/real-hosts.md"


@dataclass(frozen=True)
class Launch:
    """A process's place among the hosts."""

    rank: int
    world_size: int
    address: str
    """Name or address of rank 0."""
    port: int
    """Port of the coordinator. It follows `MASTER_PORT`, on which torchrun itself listens."""
    token: bytes = field(repr=False)
    tls_dir: Path | None = None
    """Directory of the certificates; None for clear text."""
    local_rank: int = 0
    """Index among the ranks of this machine."""

    @classmethod
    def from_environment(cls) -> Launch:
        """Read the environment.

        Raises:
            UserError: If a variable is missing or invalid, or this is not Linux.
        """
        if sys.platform != "linux":
            raise UserError("the hosts engine needs Linux; run this command in a Linux container or virtual machine")
        if missing := [name for name in LAUNCHER_VARIABLES if not os.environ.get(name)]:
            problem = f"the hosts engine needs {', '.join(missing)} in the environment"
            raise UserError(f"{problem}; start this command on every machine with torchrun, as in {GUIDE}")
        token = os.fsencode(os.environ.get(TOKEN_VARIABLE, ""))
        tls_dir = _read_tls_dir()
        if not token and tls_dir is None:
            raise UserError(
                f"the hosts engine needs {TLS_VARIABLE} or {TOKEN_VARIABLE} in the environment, as on the other hosts; "
                f"set {TLS_VARIABLE} to the directory of the certificates ({GUIDE}), or, for clear text, "
                f'{TOKEN_VARIABLE} to the same secret on every machine, such as the output of "openssl rand -hex 16"'
            )
        world_size = _read_integer("WORLD_SIZE", 1, 10_000)
        rank = _read_integer("RANK", 0, world_size - 1)
        port = _read_integer("MASTER_PORT", 1, 65_534) + 1
        local_rank = 0
        if os.environ.get("LOCAL_RANK", "").isdecimal():
            local_rank = int(os.environ["LOCAL_RANK"])
        return cls(rank, world_size, _read_address(), port, token, tls_dir, local_rank)

    def find_listen_address(self) -> str:
        """Return the address on which the machine of rank 0 listens.

        That is `MASTER_ADDR` if it is `localhost` or one of this machine's IP addresses. A cloud translates public
        addresses, and a name may have another address on other machines, or none yet.
        """
        if self.address == "localhost":
            return LOOPBACK
        with socket.socket() as sock:
            try:
                sock.bind((str(ipaddress.IPv4Address(self.address)), 0))
            except OSError, ValueError:
                return ALL_INTERFACES
        return self.address


def _read_tls_dir() -> Path | None:
    if TLS_VARIABLE not in os.environ:
        return None
    if not os.environ[TLS_VARIABLE]:  # a mistake in a script must not turn encryption off
        raise UserError(f"{TLS_VARIABLE} is empty; name the directory of the certificates, or unset it for clear text")
    return Path(os.environ[TLS_VARIABLE]).absolute()


def _read_address() -> str:
    address = os.environ["MASTER_ADDR"]
    with suppress(UnicodeError):
        if b":" not in address.encode("idna"):
            return address
    raise UserError(f"MASTER_ADDR: {address} has no IPv4 address; use that of rank 0")


def _read_integer(name: str, lowest: int, highest: int) -> int:
    text = os.environ[name]
    if not (text.isdecimal() and lowest <= int(text) <= highest):
        raise UserError(f"{name}: expected an integer from {lowest} to {highest}, got {text!r}")
    return int(text)


def is_loopback(address: str) -> bool:
    """Return whether an IP address denotes the machine that uses it."""
    return ipaddress.ip_address(address).is_loopback


def list_hosts(network: Network) -> list[str]:
    """Return the hosts in rank order: the server, the workers, and any others that have a role."""
    names = [network.server] if network.server else []
    names += network.workers
    names += [host for placement in network.roles for host in placement.hosts]
    return list(dict.fromkeys(names))


def describe_ranks(network: Network) -> str:
    """Return a line with the host and the site of each rank."""
    hosts = list_hosts(network)
    return "\n".join(f"rank {rank}: {host} in {network.get_site(host).name}" for rank, host in enumerate(hosts))


def list_ports(rank: int, world_size: int, num_nodes: int) -> list[int]:
    """Return the ports of a host's nodes. No two hosts share one, so several ranks can run on one machine."""
    return [BASE_PORT + rank + index * world_size for index in range(num_nodes)]
