"""The commands that run on the hosts: reading TCP's settings, ping and iperf3.

The iperf3 client always sends, and both ends report at intervals. Otherwise, versions differ in when `--bytes` ends a
test: up to 3.9, a receiving client ignores it, and from 3.16, it is checked only at a report.

Each server serves one test, and stops when its ssh connection closes. If that is lost silently, its timeout ends it.
"""

import json
import re
import time
from collections import Counter
from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from typing import Any

from testbed.spec.importers.tabular.ping import list_rtts
from testbed.tools.measure.records import HostRecord, Pair, PingRecord
from testbed.tools.measure.shell import MeasurementError, RemoteShell, get_last_line
from testbed.tools.measure.traffic_guard import TrafficGuard

NUM_PINGS = 50
PING_INTERVAL = 0.2
"""The shortest interval that every version of ping allows without root, in seconds."""
REPORT_INTERVAL = 0.1
"""The shortest interval at which iperf3 reports, in seconds."""
MAX_BLOCK_SIZE = 128 * 1024
"""Default size of iperf3's writes. Each stream can exceed the requested size by one."""
_PACKAGES = {"ping": "iputils-ping", "iperf3": "iperf3", "timeout": "coreutils", "sleep": "coreutils"}
_SYSCTLS = ("tcp_congestion_control", "tcp_slow_start_after_idle", "tcp_rmem", "tcp_wmem")
_SETUP_ROUND_TRIPS = 4
"""RTTs before an iperf3 client starts its test, in addition to one for each stream."""
_SERVER_MARGIN = 20.0
"""Seconds by which a server's timeout exceeds that of its client."""


@dataclass(frozen=True)
class Session:
    """An iperf3 client and the server that is started for it."""

    client: RemoteShell
    server: RemoteShell
    rtt: float
    num_streams: int
    size: int
    """Bytes after which the test ends."""
    block_size: int = MAX_BLOCK_SIZE
    """Bytes of each read and write. From version 3.16, a receiver counts only whole blocks."""

    @property
    def setup_time(self) -> float:
        """Seconds from the start of the client to its first data."""
        return (_SETUP_ROUND_TRIPS + self.num_streams) * self.rtt


def inspect_host(shell: RemoteShell, ports: range) -> HostRecord:
    """Return a host's TCP settings, or raise `MeasurementError` if it lacks a tool or a port is in use."""
    name = shell.host.name
    missing = [tool for tool in _PACKAGES if not shell.execute(f"command -v {tool}")]
    if missing:
        packages = " ".join(dict.fromkeys(_PACKAGES[tool] for tool in missing))
        hint = f"install what is missing there (on Debian: apt install {packages}), or omit this host"
        raise MeasurementError(f"{name}: cannot find {' or '.join(missing)}; {hint}")
    values = shell.execute(f"(cd /proc/sys/net/ipv4 && cat {' '.join(_SYSCTLS)})").splitlines()
    if len(values) != len(_SYSCTLS):
        raise MeasurementError(f"{name}: cannot read TCP's settings in /proc/sys/net/ipv4; name only Linux hosts")
    if used := _list_listening_ports(shell).intersection(ports):
        raise MeasurementError(f"{name}: TCP port {min(used)} is in use; choose other ports with --port")
    congestion, slow_start_after_idle, receive_buffers, send_buffers = values
    return HostRecord(
        address=shell.host.address,
        congestion=get_last_line(congestion),
        slow_start_after_idle=slow_start_after_idle != "0",
        receive_buffer=int(receive_buffers.split()[-1]),
        send_buffer=int(send_buffers.split()[-1]),
        iperf3_version=_read_iperf3_version(shell),
    )


def _read_iperf3_version(shell: RemoteShell) -> tuple[int, ...]:
    match = re.search(r"iperf (\d+)\.(\d+)", shell.execute("iperf3 --version"))
    return tuple(map(int, match.groups())) if match else ()


def _list_listening_ports(shell: RemoteShell) -> set[int]:
    sockets = shell.execute("grep -hs ':0000 0A ' /proc/net/tcp /proc/net/tcp6")  # state 0A is LISTEN
    addresses = [line.split()[1] for line in sockets.splitlines()]
    return {int(address.partition(":")[2], 16) for address in addresses}


def run_pings(shells: Mapping[str, RemoteShell], pairs: Sequence[Pair]) -> list[PingRecord]:
    """Ping all pairs at once, and raise `MeasurementError` if a pair gets no reply."""
    jobs = {f"ping{index}": pair for index, pair in enumerate(pairs)}
    for job, (source, target) in jobs.items():
        command = ["ping", "-n", "-c", str(NUM_PINGS), "-i", str(PING_INTERVAL), "-W", "3", shells[target].host.address]
        shells[source].start(job, command, 2 * NUM_PINGS * PING_INTERVAL)
    for job, (source, _) in jobs.items():
        shells[source].wait(job)
    records = []
    for job, (source, target) in jobs.items():
        output = shells[source].read_output(job)
        rtts = list_rtts(output)
        if all(rtt is None for rtt in rtts):
            problem = f"{source} cannot ping {target} at {shells[target].host.address} ({get_last_line(output)})"
            raise MeasurementError(f"{problem}; allow ICMP echo, or give another address as {target}=ADDRESS")
        records.append(PingRecord(pair=(source, target), rtts=rtts))
    return records


def run_iperf(
    sessions: Sequence[Session], first_port: int, duration: float, guard: TrafficGuard | None = None
) -> list[tuple[Any, Any]]:
    """Run simultaneous tests, each until it has sent its size or for `duration` seconds.

    Returns:
        The JSON output of each session's client and server.

    Raises:
        MeasurementError: If a host is lost, a test does not start, or the guard stops it.
    """
    ports = _assign_ports(sessions, first_port)
    _start_servers(sessions, ports, duration)
    if guard:
        guard.start(max(session.setup_time for session in sessions) + duration)
    _start_clients(sessions, ports, duration)
    for index, session in enumerate(sessions):
        session.client.wait(f"client{index}")
    for index, session in enumerate(sessions):
        session.server.wait(f"server{index}", timeout=2)
    for session in sessions:
        session.server.stop_jobs()
    if guard:
        guard.stop()
    results = []
    for index, session in enumerate(sessions):
        client = _parse_output(session.client.read_output(f"client{index}"))
        server = _parse_output(session.server.read_output(f"server{index}"))
        _require_started(session, ports[index], client, server)
        results.append((client, server))
    return results


def _assign_ports(sessions: Sequence[Session], first_port: int) -> list[int]:
    num_servers: Counter[RemoteShell] = Counter()
    ports = []
    for session in sessions:
        ports.append(first_port + num_servers[session.server])
        num_servers[session.server] += 1
    return ports


def _start_servers(sessions: Sequence[Session], ports: Sequence[int], duration: float) -> None:
    """Start a server for each session, and wait until all are listening."""
    timeout = max(session.setup_time for session in sessions) + duration + _SERVER_MARGIN
    expected: dict[RemoteShell, set[int]] = {}
    for index, (session, port) in enumerate(zip(sessions, ports, strict=True)):
        command = ["iperf3", "--server", "--one-off", "--json", "--interval", str(REPORT_INTERVAL), "--port", str(port)]
        session.server.start(f"server{index}", command, timeout)
        expected.setdefault(session.server, set()).add(port)
    deadline = time.monotonic() + _SERVER_MARGIN / 2
    time.sleep(0.05)
    for shell, wanted in expected.items():
        while missing := wanted - _list_listening_ports(shell):
            if time.monotonic() > deadline:
                hint = f'try "iperf3 -s -p {min(missing)}" there, or choose other ports with --port'
                raise MeasurementError(f"{shell.host.name}: the iperf3 server did not start; {hint}")
            time.sleep(0.2)


def _start_clients(sessions: Sequence[Session], ports: Sequence[int], duration: float) -> None:
    """Start the clients with the longest set-up first, so that all begin to send together."""
    leads = [session.client.delay + session.setup_time for session in sessions]
    start = time.monotonic() + max(leads)
    for index in sorted(range(len(sessions)), key=lambda index: -leads[index]):
        session = sessions[index]
        command = ["iperf3", "--client", session.server.host.address, "--port", str(ports[index]), "--json"]
        command += ["--parallel", str(session.num_streams), "--bytes", str(session.size)]
        command += ["--length", str(session.block_size), "--interval", str(2 * REPORT_INTERVAL)]
        time.sleep(max(0.0, start - leads[index] - time.monotonic()))
        # iperf3 accepts either a size or a time, so the job's timeout provides the time.
        session.client.start(f"client{index}", command, session.setup_time + duration)


def _parse_output(output: str) -> Any:
    """Return the first JSON document, which warnings may surround, or else the last line as an error."""
    try:
        return json.JSONDecoder().raw_decode(output, output.index("{"))[0]
    except ValueError:
        return {"error": output}


def _require_started(session: Session, port: int, client: Any, server: Any) -> None:
    if client.get("intervals") and server.get("intervals"):
        return
    source = session.client.host
    target = session.server.host
    if client.get("intervals"):
        problem = f"iperf3 recorded nothing from {source.name} ({get_last_line(server.get('error', ''))})"
        raise MeasurementError(f"{target.name}: {problem}; check that {target.address} is its address")
    cause = get_last_line(client.get("error", ""))
    if not cause or cause.startswith("interrupt"):  # by the job's timeout
        if "accepted_connection" in server.get("start", {}):
            raise MeasurementError(f"the test from {source.name} to {target.name} started too late; raise --duration")
        cause = "no answer"
    problem = f"{source.name} cannot connect to {target.name} at {target.address}, TCP port {port} ({cause})"
    raise MeasurementError(f"{problem}; open the port, or choose others with --port")
