"""Guest-side execution of a run's outages on the hosts of programs."""

import math
import signal
from collections import deque
from collections.abc import Collection, Iterator, Sequence
from typing import Any

from testbed.engines.emulated.status import report_status
from testbed.engines.mininet.build import get_namespace_fd
from testbed.engines.mininet.outages import set_reachable
from testbed.engines.mininet.sockets import Connection, reset_connections
from testbed.engines.programs.conditions import Hosts
from testbed.engines.programs.host_setup import OUTAGES_DIR, ensure_dir
from testbed.spec.run import CRASH, PAUSE, SILENT, Failure
from testbed.spec.serialisation import serialise


class Outages:
    """The starts and ends of all outages, and the state of each host.

    Every outage begins by stopping the host's processes, so that none of them reacts to it. After a silent loss they
    are killed only on recovery, because a launcher on another host would otherwise see its `ssh` exit at once.
    """

    def __init__(self, net: Any, hosts: Hosts, failures: Sequence[Failure], traffic: Collection[Connection]) -> None:
        """Prepare the outages. The connections in `traffic` do not belong to the programs, and are never reset."""
        self._net, self._hosts, self._traffic = net, hosts, traffic
        events = [(failure.time, True, failure) for failure in failures]
        events += [(failure.end, False, failure) for failure in failures if failure.end < math.inf]
        self._events = deque(sorted(events, key=lambda event: event[:2]))
        self._current: dict[str, Failure] = {}
        self._can_reset = True
        self.has_failures = bool(failures)

    @property
    def next_time(self) -> float:
        """Time at which the next outage starts or ends."""
        return self._events[0][0] if self._events else math.inf

    def get_recovery_time(self, host: str) -> float | None:
        """Return the end of the host's current outage, which may be infinity, or None if the host is up."""
        return self._current[host].end if host in self._current else None

    def run_until(self, now: float) -> Iterator[Failure]:
        """Start and end the outages that are due, and yield each one that starts."""
        while self.next_time <= now:
            _, is_start, failure = self._events.popleft()
            if is_start:
                self._begin(failure)
                yield failure
            else:
                self._end(failure)

    def _begin(self, failure: Failure) -> None:
        self._current[failure.host] = failure
        (ensure_dir(OUTAGES_DIR.name) / failure.host).write_text(failure.kind)
        if failure.kind == SILENT:
            set_reachable(self._net, failure.host, False)
        self._hosts.send_signal(failure.host, signal.SIGSTOP)
        if failure.kind == CRASH:
            self._discard_state(failure)
        report_status("outage", failure=serialise(failure))

    def _end(self, failure: Failure) -> None:
        del self._current[failure.host]
        (OUTAGES_DIR / failure.host).unlink()
        if failure.kind == PAUSE:
            self._hosts.send_signal(failure.host, signal.SIGCONT)
        elif failure.kind == SILENT:
            self._discard_state(failure)
            set_reachable(self._net, failure.host, True)

    def _discard_state(self, failure: Failure) -> None:
        try:
            if self._can_reset:
                reset_connections(get_namespace_fd(self._net[failure.host]), self._traffic)
        except OSError as error:
            self._can_reset = False
            text = f"warning: this kernel cannot reset connections ({error}), so a failed host closes them normally"
            report_status("output", time=failure.time, name=failure.host, stderr=True, text=text)
        self._hosts.send_signal(failure.host, signal.SIGKILL)
