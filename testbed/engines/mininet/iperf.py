"""A replacement for `Mininet.iperf`, which waits forever for a second report that iperf 2.1 does not print."""

import os
import re
import select
import shutil
import signal
import subprocess
import time
from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from pathlib import Path
from typing import Any

from testbed.engines.mininet.mininet_compat import output
from testbed.engines.mininet.namespaces import use_netns
from testbed.engines.mininet.nodes import NlNode

_RATE = re.compile(r"[\d.]+ \w+/sec")
_TIMEOUT = 30.0
"""Seconds that either end may need in addition to the duration of the test."""
_START_DELAY = 0.1
_FIRST_POLL_INTERVAL = 0.0002
_MAX_BYTES = 10**9
"""Bytes after which a test ends. Without a bandwidth limit, a second of virtual time would take hours."""
_NOTSENT_LOWAT = "net/ipv4/tcp_notsent_lowat"
_MAX_UNSENT_BYTES = 16_384


def run_iperf(
    net: Any,
    hosts: Sequence[NlNode] | None = None,
    l4Type: str = "TCP",
    udpBw: str = "10M",
    fmt: str | None = None,
    seconds: float = 5,
    port: int = 5001,
) -> list[str]:
    """Measure and print the goodput from one host to another. The arguments are those of `Mininet.iperf`.

    Returns:
        The rates that the server and the client report, preceded by `udpBw` for UDP.

    Raises:
        ValueError: If an argument is invalid.
        RuntimeError: If iperf is not installed or reports no rate.
    """
    client, server = hosts or (net.hosts[0], net.hosts[-1])
    if l4Type not in ("TCP", "UDP"):
        raise ValueError(f"l4Type is {l4Type!r}; use TCP or UDP")
    if client is server or not client.has_ip or not server.has_ip:
        raise ValueError("iperf needs two different hosts")
    if shutil.which("iperf") is None:
        raise RuntimeError("iperf is not installed; on Debian, run: sudo apt-get install iperf")

    command = ["iperf", "-p", str(port)]
    client_options = ["-c", server.IP(), "-t", str(seconds)]
    result = []
    if fmt:
        command += ["-f", fmt]
    if l4Type == "UDP":
        command.append("-u")
        client_options += ["-b", udpBw]
        result.append(udpBw)

    output(f"*** Iperf: testing {l4Type} bandwidth between {client} and {server}\n")
    with _start(server, [*command, "-s"]) as receiver, _limit_unsent_bytes(client):
        time.sleep(_START_DELAY)
        if receiver.poll() is not None:
            raise RuntimeError(f"iperf cannot listen on port {port} of {server}; stop the server that uses it")
        with _start(client, command + client_options) as sender:
            _wait_for_sender(client, sender, seconds)
            sent = _read_rate(sender)
            received = None if sent is None else _read_rate(receiver)
    if sent is None or received is None:
        raise RuntimeError(f"iperf measured nothing; check the path with: {client} ping -c 1 {server}")
    result += [received, sent]
    output(f"*** Results: {result}\n")
    return result


@contextmanager
def _start(node: NlNode, command: list[str]) -> Iterator[subprocess.Popen[bytes]]:
    with node.popen(command, stdin=subprocess.DEVNULL, stderr=subprocess.STDOUT) as process:
        try:
            yield process
        finally:
            process.kill()


@contextmanager
def _limit_unsent_bytes(node: NlNode) -> Iterator[None]:
    """Keep a sender from filling its send buffer, which would take minutes to drain on a slow link."""
    with use_netns(node.namespace):
        previous = Path("/proc/sys", _NOTSENT_LOWAT).read_text()
    node.write_sysctl(_NOTSENT_LOWAT, str(_MAX_UNSENT_BYTES))
    try:
        yield
    finally:
        node.write_sysctl(_NOTSENT_LOWAT, previous)


def _wait_for_sender(node: NlNode, sender: subprocess.Popen[bytes], duration: float) -> None:
    """Wait for up to `duration` seconds, and interrupt the sender once it has sent `_MAX_BYTES`."""
    deadline = time.monotonic() + duration
    max_bytes = _count_sent_bytes(node) + _MAX_BYTES
    interval = _FIRST_POLL_INTERVAL
    while time.monotonic() < deadline and sender.poll() is None:
        if _count_sent_bytes(node) > max_bytes:
            output("*** Stopped after 1 GB. The rate is meaningful only if a link on the path has a bandwidth.\n")
            sender.send_signal(signal.SIGINT)
            return
        time.sleep(interval)
        interval *= 1.1


def _count_sent_bytes(node: NlNode) -> int:
    interfaces = Path(f"/proc/{node.pid}/net/dev").read_bytes().splitlines()[2:]
    return sum(int(line.split()[9]) for line in interfaces if not line.lstrip().startswith(b"ifb"))


def _read_rate(process: subprocess.Popen[bytes]) -> str | None:
    """Return the first rate that a process prints, or None if it exits or stays silent."""
    assert process.stdout is not None
    poll = select.poll()
    poll.register(process.stdout, select.POLLIN)
    text = ""
    while poll.poll(1000 * _TIMEOUT):
        data = os.read(process.stdout.fileno(), 4096)
        if not data:
            break
        text += data.decode(errors="replace")
        if match := _RATE.search(text):
            return match[0]
    return None
