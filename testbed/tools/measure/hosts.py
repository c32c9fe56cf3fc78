"""The hosts that the user names, and the ssh command that reaches them."""

import ipaddress
import re
import shutil
import subprocess
from collections.abc import Sequence
from dataclasses import dataclass
from itertools import combinations
from pathlib import Path

from testbed.errors import UserError
from testbed.spec.parsing.diagnostics import quote

CONNECT_TIMEOUT = 20
_SSH_OPTIONS = (
    "BatchMode=yes",  # refuses an unknown host key instead of asking
    f"ConnectTimeout={CONNECT_TIMEOUT}",
    "ClearAllForwardings=yes",
    "ForwardAgent=no",
    "ForwardX11=no",
    "RequestTTY=no",
    "RemoteCommand=none",
    "Compression=yes",
)
# ssh substitutes a destination into the user's ProxyCommand, which a shell reads.
_DESTINATION = re.compile(r"\w[\w.@:/+-]*")
_ADDRESS = re.compile(r"[\w:][\w.:-]*")


@dataclass(frozen=True)
class Host:
    """A machine to measure."""

    name: str
    """Destination for ssh, such as `paris` or `me@paris.example.org`."""
    address: str
    """Name or address at which the other hosts reach it."""


def build_ssh_command(config: Path | None) -> list[str]:
    """Return ssh and its options. `config` replaces the user's configuration file."""
    command = ["ssh"]
    if config is not None:
        command += ["-F", str(config)]
    for option in _SSH_OPTIONS:
        command += ["-o", option]
    return command


def parse_hosts(arguments: Sequence[str], config: Path | None) -> tuple[Host, ...]:
    """Parse arguments of the form `HOST[=ADDRESS]`, without contacting the hosts.

    Raises:
        UserError: If ssh is missing, a name is invalid, or there are not at least two different hosts.
    """
    if len(arguments) < 2:
        raise UserError("a network needs at least two hosts, for example: testbed network measure paris tokyo")
    if shutil.which("ssh") is None:
        raise UserError("ssh is not installed on this machine; install OpenSSH's client (openssh-client)")
    hosts = tuple(_parse_host(argument, config) for argument in arguments)
    for first, second in combinations(hosts, 2):
        if first.name == second.name:
            raise UserError(f"{first.name} is named twice; remove one")
        if first.address == second.address:
            hint = f"give each its own, as in {second.name}=ADDRESS"
            raise UserError(f"{first.name} and {second.name} have the same address, {first.address}; {hint}")
    return hosts


def _parse_host(argument: str, config: Path | None) -> Host:
    name, separator, address = argument.partition("=")
    if not _DESTINATION.fullmatch(name) or (separator and not _ADDRESS.fullmatch(address)):
        raise UserError(f"invalid host {quote(argument)}; expected [USER@]HOST[=ADDRESS], such as me@paris=10.0.0.5")
    if address:
        return Host(name, address)
    address = _read_host_name(name, config)
    if _is_loopback(address) or not _ADDRESS.fullmatch(address):
        raise UserError(f"{name}: the other hosts cannot reach it at {quote(address)}; write {name}=ADDRESS")
    return Host(name, address)


def _read_host_name(name: str, config: Path | None) -> str:
    """Return the `HostName` that ssh's configuration gives a destination."""
    command = [*build_ssh_command(config), "-G", "--", name]
    try:
        result = subprocess.run(
            command, capture_output=True, text=True, errors="replace", timeout=CONNECT_TIMEOUT, check=False
        )
    except subprocess.TimeoutExpired:
        raise UserError(f"{name}: ssh -G did not finish; check ssh's configuration") from None
    match = re.search(r"^hostname (.+)$", result.stdout, re.MULTILINE)
    if match is None:
        cause = result.stderr.strip().partition("\n")[0].strip()
        raise UserError(f"{name}: ssh failed ({cause}); correct the name or ssh's configuration")
    return match[1]


def _is_loopback(address: str) -> bool:
    try:
        return ipaddress.ip_address(address).is_loopback
    except ValueError:
        return address == "localhost"
