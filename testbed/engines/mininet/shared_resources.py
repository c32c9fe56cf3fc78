"""Monitoring of kernel resources that are shared between emulated hosts.

If a shared resource is exhausted, the emulator becomes the bottleneck. The monitor is polled by the caller and never
reads the clock, so virtual runs stay deterministic.
"""

import ctypes
import os
import socket
import struct
from collections import Counter
from contextlib import suppress
from typing import Any

from testbed.engines.mininet.namespaces import use_netns
from testbed.engines.mininet.netlink import parse_attrs

LIMIT_COUNTERS = {
    "tcp_memory_pressure": "TCP memory pressure",
    "tcp_memory_aborts": "connections aborted for lack of memory",
    "socket_memory_drops": "packets dropped for lack of memory",
    "backlog_drops": "packets dropped from the CPU backlog",
    "neighbour_table_overflows": "neighbour table overflows",
    "allocation_failures": "page allocation failures",
    "low_memory": "low free memory",
    "oom_kills": "processes killed for lack of memory",
}
"""Counters that must stay at zero, with their descriptions."""
PRUNE_COUNTERS = {"tcp_prune_calls": "TCP receive queues pruned", "tcp_receive_drops": "segments dropped by receivers"}
"""Counters that also rise when a socket exceeds its own buffer, as on a real host. They indicate a shared limit only
under TCP memory pressure."""
LOW_MEMORY_THRESHOLD = 32 * 2**20
"""Available bytes below which packet allocations may fail, which the kernel does not log."""
FULL_READ_INTERVAL = 10
"""Number of samples between reads of the cumulative counters."""

_HOST_COUNTERS = {
    "TcpExt:TCPMemoryPressures": "tcp_memory_pressure",
    "TcpExt:TCPAbortOnMemory": "tcp_memory_aborts",
    "TcpExt:PFMemallocDrop": "socket_memory_drops",
    "Udp:MemErrors": "socket_memory_drops",
    "TcpExt:PruneCalled": "tcp_prune_calls",
    "TcpExt:TCPRcvQDrop": "tcp_receive_drops",
    "TcpExt:TCPOFODrop": "tcp_receive_drops",
}
_SAMPLED_FILES = ("/proc/net/protocols", "/proc/meminfo")
_READ_SIZE = 65_536
_LOG_PATTERNS = {"allocation_failures": b"page allocation failure", "oom_kills": b": Killed process "}
_SYSLOG_ACTION_READ_ALL = 3
_RTM_GETNEIGHTBL, _NDTA_STATS = 66, 7
_TABLE_FULLS = struct.Struct("=80xQ")
"""The field `ndts_table_fulls` of `struct ndt_stats`."""


class ResourceMonitor:
    """Counts how often the hosts of a network hit a shared limit after the monitor was created."""

    def __init__(self, net: Any) -> None:
        self._hosts = list(net.hosts)
        self._log = _KernelLog()
        self._protocols_fd, self._meminfo_fd = (os.open(path, os.O_RDONLY) for path in _SAMPLED_FILES)
        self._baseline = self._read_counters()
        self._counts = dict.fromkeys(self._baseline, 0)
        self._num_samples = self._pressure_samples = self._low_memory_samples = self._peak_pages = 0

    def sample(self, final: bool = False) -> None:
        """Read the current memory use and, periodically or if `final` is set, all cumulative counters."""
        self._num_samples += 1
        pages, under_pressure = _find_row(self._protocols_fd, b"TCP ")[3:5]
        available = 1024 * int(_find_row(self._meminfo_fd, b"MemAvailable:")[1])
        self._peak_pages = max(self._peak_pages, int(pages))
        self._pressure_samples += under_pressure == b"yes"
        self._low_memory_samples += available < LOW_MEMORY_THRESHOLD
        if final or self._num_samples % FULL_READ_INTERVAL == 0:
            self._counts = {name: count - self._baseline[name] for name, count in self._read_counters().items()}

    def get_counters(self) -> dict[str, int | None]:
        """Return all counters as of the last sample. Counters that this process cannot read are None."""
        # The kernel counts pressure only in the namespace that triggered it, which may not be one of the hosts.
        pressure = self._counts["tcp_memory_pressure"] or self._pressure_samples
        counts = {**self._counts, "tcp_memory_pressure": pressure, "low_memory": self._low_memory_samples}
        return {name: counts.get(name) for name in (*LIMIT_COUNTERS, *PRUNE_COUNTERS)}

    def describe_exhaustion(self) -> str:
        """Return a description of the limits that were hit, or an empty string if there are none."""
        counters = self.get_counters()
        labels = LIMIT_COUNTERS | PRUNE_COUNTERS if counters["tcp_memory_pressure"] else LIMIT_COUNTERS
        exceeded = ", ".join(f"{label}: {counters[name]}" for name, label in labels.items() if counters[name])
        message = f"the emulator ran out of a resource that all hosts share ({exceeded}), so timings are unreliable"
        return message if exceeded else ""

    def to_dict(self) -> dict[str, Any]:
        """Return the `resources` entry of `fidelity.json`."""
        return {
            "counters": self.get_counters(),
            "exhausted": bool(self.describe_exhaustion()),
            "samples": self._num_samples,
            "peak_tcp_memory": self._peak_pages * os.sysconf("SC_PAGE_SIZE"),
        }

    def close(self) -> None:
        """Close the monitored files."""
        os.close(self._protocols_fd)
        os.close(self._meminfo_fd)
        self._log.close()

    def _read_counters(self) -> dict[str, int]:
        counts = Counter(self._log.count_events())
        for host in self._hosts:
            with use_netns(host.namespace):
                rows = _read_rows("thread-self/net/netstat") + _read_rows("thread-self/net/snmp")
            for (group, *fields), (_, *values) in zip(rows[::2], rows[1::2], strict=True):
                for field, value in zip(fields, values, strict=True):
                    if name := _HOST_COUNTERS.get(group + field):
                        counts[name] += int(value)
        counts["backlog_drops"] = sum(int(row[1], 16) for row in _read_rows("net/softnet_stat"))
        for name, value in _read_rows("vmstat"):
            if name == "oom_kill":  # works without log access, but is not available in the guest kernel
                counts["oom_kills"] = int(value)
        # Unlike /proc/net/stat/arp_cache, netlink reports the global table in every namespace.
        request = struct.pack("=Bxxx", socket.AF_INET)
        for body in self._hosts[0].netlink.dump(_RTM_GETNEIGHTBL, request, "neighbour table"):
            if statistics := parse_attrs(body[len(request) :]).get(_NDTA_STATS):
                counts["neighbour_table_overflows"] += _TABLE_FULLS.unpack_from(statistics)[0]
        return counts


def was_oom_killed(pid: int) -> bool:
    """Return whether the kernel log reports that the OOM killer ended a process. Call this only in a guest."""
    log = ctypes.create_string_buffer(1 << 20)
    ctypes.CDLL(None).klogctl(_SYSLOG_ACTION_READ_ALL, log, len(log))
    return _LOG_PATTERNS["oom_kills"] + f"{pid} ".encode() in log.raw


class _KernelLog:
    """Counts memory failures in new kernel log records, if this process may read them."""

    def __init__(self) -> None:
        self._fd: int | None = None
        self._counts: dict[str, int] = {}
        with suppress(OSError):
            self._fd = os.open("/dev/kmsg", os.O_RDONLY | os.O_NONBLOCK)
            os.lseek(self._fd, 0, os.SEEK_END)
            self._counts = dict.fromkeys(_LOG_PATTERNS, 0)

    def count_events(self) -> dict[str, int]:
        while self._fd is not None:
            try:
                record = os.read(self._fd, 8192)
            except BrokenPipeError:  # records were overwritten; the next read returns the oldest one left
                continue
            except BlockingIOError:
                break
            if not record:  # containers may replace the device with /dev/null
                break
            for name in self._counts:
                self._counts[name] += _LOG_PATTERNS[name] in record
        return self._counts

    def close(self) -> None:
        if self._fd is not None:
            os.close(self._fd)
            self._fd = None


def _read_rows(name: str) -> list[list[str]]:
    """Return the fields of each line of a file in /proc.

    A buffered `open` would issue an ioctl that fails, and failing system calls advance a guest's clock.
    """
    fd, data = os.open(f"/proc/{name}", os.O_RDONLY), b""
    try:
        while chunk := os.read(fd, _READ_SIZE):
            data += chunk
    finally:
        os.close(fd)
    return [line.split() for line in data.decode().splitlines()]


def _find_row(fd: int, prefix: bytes) -> list[bytes]:
    """Read an open file in /proc again, and return the fields of the line that starts with `prefix`."""
    data = b"\n"
    while (start := data.find(b"\n" + prefix)) < 0:
        if not (chunk := os.pread(fd, _READ_SIZE, len(data) - 1)):
            raise LookupError(f"no line of a file in /proc starts with {prefix.decode()!r}")
        data += chunk
    return data[start + 1 :].partition(b"\n")[0].split()
