"""Guest-side background traffic, process control and traffic counters for a run of programs."""

import os
import signal
import traceback
from collections.abc import Iterator, Sequence
from contextlib import suppress
from typing import Any

from testbed.engines.mininet.build import get_namespace_fd
from testbed.engines.mininet.cross_traffic import BackgroundTraffic
from testbed.engines.mininet.namespaces import use_netns
from testbed.engines.mininet.sockets import Connection
from testbed.engines.programs.byte_counters import ByteCounts
from testbed.spec.run import RunSpec


class TrafficProcess:
    """The generator of a run's background traffic. Its connections are established before the run starts."""

    def __init__(self, run: RunSpec, net: Any) -> None:
        self._duration, self._pid = run.horizon.time, 0
        self._traffic = None
        if run.traffic:
            self._traffic = BackgroundTraffic(net, run.traffic, run.generate_traffic(), run.tcp.congestion)

    def list_connections(self) -> list[Connection]:
        """Return the connection of each flow."""
        return self._traffic.list_connections() if self._traffic else []

    def start(self, start: float) -> None:
        """Send from the monotonic time `start` until the horizon, in a child process."""
        if self._traffic is None:
            return
        self._pid = os.fork()
        if self._pid == 0:
            try:
                self._traffic.send(start, start + self._duration)
            except BaseException:
                traceback.print_exc()
                os._exit(1)
            os._exit(0)

    def stop(self) -> None:
        """Stop the generator.

        Raises:
            RuntimeError: If it failed earlier, so that the programs met less traffic than configured.
        """
        if self._pid:
            os.kill(self._pid, signal.SIGTERM)
            code = os.waitstatus_to_exitcode(os.waitpid(self._pid, 0)[1])
            if code not in (0, -signal.SIGTERM):
                raise RuntimeError(f"the background traffic generator failed with exit code {code}")


class Hosts:
    """The emulated hosts. Processes and traffic that precede this object's creation are not the programs'."""

    def __init__(self, net: Any, names: Sequence[str]) -> None:
        self._namespaces = {name: get_namespace_fd(net[name]) for name in names}
        self._infrastructure = set(_list_pids())
        self._counter_files: dict[str, int] = {}
        self._baseline = {name: self.read_counters(name).sent for name in names}

    def count_sent_bytes(self, host: str) -> int:
        """Return the bytes that a host has sent. Unlike the sum over links, this counts each packet once."""
        return int(self.read_counters(host).sent - self._baseline[host])

    def send_signal(self, host: str, number: signal.Signals) -> None:
        """Signal every process of the programs on a host, including daemons and ranks started through `ssh`."""
        namespace, seen = os.fstat(self._namespaces[host]).st_ino, set(self._infrastructure)
        while pids := [pid for pid in _list_pids() if pid not in seen and _get_namespace(pid) == namespace]:
            seen.update(pids)  # scan again, in case one of them has just forked
            for pid in pids:
                with suppress(ProcessLookupError):
                    os.kill(pid, number)

    def read_counters(self, host: str) -> ByteCounts:
        """Return the totals of a host's interfaces, without loopback and the ifb device of a wire."""
        if host not in self._counter_files:
            with use_netns(self._namespaces[host]):  # the open file keeps referring to this namespace
                self._counter_files[host] = os.open("/proc/thread-self/net/dev", os.O_RDONLY)
        lines = os.pread(self._counter_files[host], 1 << 16, 0).decode().splitlines()[2:]
        rows = [line.partition(":")[2].split() for line in lines if not line.lstrip().startswith(("lo:", "ifb"))]
        return ByteCounts(sum(int(row[8]) for row in rows), sum(int(row[0]) for row in rows))


def _list_pids() -> Iterator[int]:
    """Yield the PID of every process in the current PID namespace."""
    return (int(name) for name in os.listdir("/proc") if name.isdigit())


def _get_namespace(pid: int) -> int | None:
    try:
        return os.stat(f"/proc/{pid}/ns/net").st_ino
    except OSError:  # it has exited
        return None
