"""A limit on what each host sends during a test, which its shell enforces from the kernel's counters.

The host's other traffic counts too. An iperf3 that ignores its size can exceed the limit only by what it sends between
two readings.
"""

import math
from collections.abc import Mapping

from testbed.analysis.quantities import format_volume
from testbed.tools.measure.shell import REPLY_TIMEOUT, MeasurementError, RemoteShell

_MAX_RATE = 25e9 / 8
"""Bytes per second that a host is assumed not to exceed."""
_MIN_INTERVAL = 0.1
_MAX_INTERVAL = 1.0
"""Seconds between two readings of the counters."""
# A packet can pass several interfaces, such as a tunnel, a bond and a port, so only the busiest one counts.
# `timeout` leads a process group with its command. The loop is bounded, in case the shell dies without ending it.
_FUNCTIONS = """
read_counters() {
    counters=' '
    while IFS=': ' read -r name x x x x x x x x bytes x; do
        case $name in lo | 'Inter-|' | face) ;; *) counters="$counters$name=$bytes " ;; esac
    done </proc/net/dev
}
count_sent() {
    read_counters
    sent=0
    for counter in $counters; do
        case $baseline in *" ${counter%=*}="*)
            before=${baseline#*" ${counter%=*}="}
            increase=$((${counter##*=} - ${before%% *}))
            [ "$increase" -le "$sent" ] || sent=$increase
        esac
    done
}
kill_jobs() {
    for file in "$directory"/*.pid; do
        read -r pid <"$file" && { kill -s KILL -- "-$pid" || kill -s KILL "$pid"; }
    done
}
start_guard() {
    read_counters
    baseline=$counters
    (
        remaining=$3
        while [ $((remaining -= 1)) -ge 0 ] && sleep "$2"; do
            count_sent
            [ "$sent" -le "$1" ] || kill_jobs
        done
    ) </dev/null >/dev/null 2>&1 &
    guard=$!
}
stop_guard() {
    kill "$guard" 2>/dev/null
    guard=
    count_sent
    echo "$sent"
}
"""


class TrafficGuard:
    """Kills the jobs of a host that sends too much, whatever options its iperf3 honours."""

    def __init__(self, planned: Mapping[RemoteShell, float], available: float) -> None:
        """Guard a test in which each host should send its `planned` bytes, and all may send `available` bytes."""
        self.sent: dict[RemoteShell, int] = {}
        """Bytes that each host has sent, once the test has ended."""
        # Half of the spare traffic is tolerated. The other half covers what is sent between two readings.
        margin = max(0.0, available - sum(planned.values())) / len(planned) / 2
        self._limits = {shell: round(size + margin) for shell, size in planned.items()}
        self._interval = min(_MAX_INTERVAL, max(_MIN_INTERVAL, margin / _MAX_RATE))

    def start(self, duration: float) -> None:
        """Start counting, for a test that lasts at most `duration` seconds."""
        num_readings = math.ceil((duration + REPLY_TIMEOUT) / self._interval)
        for shell, limit in self._limits.items():
            shell.execute(f"{_FUNCTIONS}start_guard {limit} {self._interval:.2f} {num_readings}")

    def stop(self) -> None:
        """Stop counting, and raise `MeasurementError` if a host has exceeded its limit."""
        self.sent = {shell: int(shell.execute("stop_guard")) for shell in self._limits}
        for shell, limit in self._limits.items():
            if self.sent[shell] > limit:
                problem = f"stopped after sending {format_volume(self.sent[shell])} in one test, to keep the limit"
                hint = "stop its other traffic, check its iperf3, or raise --max-traffic"
                raise MeasurementError(f"{shell.host.name}: {problem}; {hint}")
