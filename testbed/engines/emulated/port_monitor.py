"""Recording of port counters and link changes during a run."""

import math
from collections import deque
from collections.abc import Callable, Collection
from dataclasses import replace
from typing import Any

from testbed.engines.mininet.build import update_hosts
from testbed.engines.mininet.port_counters import PortCounterReader
from testbed.engines.mininet.shaping import change_link
from testbed.network.model import Link
from testbed.network.plan import Plan
from testbed.node.process.journal import Journal
from testbed.spec.horizon import Horizon

MIN_SAMPLES = 40
"""Minimum number of sampling intervals in a run."""


def get_sample_times(horizon: Horizon) -> list[float]:
    """Return sampling times from 0 to the horizon. If the file gives `time`, they are at most one second apart."""
    return horizon.list_sample_times(max(MIN_SAMPLES, math.ceil(horizon.time)))


class UtilisationMeter:
    """Utilisation meter for a port whose bandwidth may change between samples."""

    def __init__(self, rate: float | None) -> None:
        self._rate, self._last_time, self._capacity_bits, self._last_bytes = rate, 0.0, 0.0, 0

    def set_rate(self, now: float, rate: float | None) -> None:
        """Set the bandwidth in bit/s, effective from `now`."""
        self._capacity_bits += (self._rate or 0.0) * (now - self._last_time)
        self._rate, self._last_time = rate, now

    def sample(self, now: float, total_bytes: int) -> float | None:
        """Return the utilisation since the last sample, or None for an empty interval or an unlimited port."""
        self.set_rate(now, self._rate)
        bits, size = self._capacity_bits, total_bytes - self._last_bytes
        self._capacity_bits, self._last_bytes = 0.0, total_bytes
        return 8 * size / bits if bits > 0 and self._rate is not None else None


class PortRecorder:
    """Writer for the `links` and `changes` tables. `now` returns the seconds since the start of the run."""

    def __init__(self, net: Any, plan: Plan, journal: Journal, now: Callable[[], float]) -> None:
        self._net, self._plan, self._journal, self._now = net, plan, journal, now
        self._wan = {port.name for port in plan.ports if port.wan}
        self._reader = PortCounterReader(net, plan)
        self._baseline = self._reader.read()  # exclude probe and handshake traffic
        self._meters = {port.name: UtilisationMeter(port.channel.rate) for port in plan.ports}
        self._ports = {port.name: port for port in plan.ports}
        """The ports with their current channels."""
        self._host_updates = deque(plan.host_updates)
        self.sent_bytes = 0
        """Total bytes sent by the WAN ports."""
        self.drops: dict[str, int] = {}
        """Packets that each port had dropped at the last sample."""

    def change_link(self, link: Link, time: float = 0.0) -> None:
        """Apply and record the link change that is due at `time`, after any update of the hosts."""
        while self._host_updates and self._host_updates[0].time <= time:
            update_hosts(self._net, self._host_updates.popleft())
        self.require_shaping(link.ports)  # the change would overwrite a controller's settings
        for port, channel in change_link(self._net, self._plan, link):
            self._ports[port.name] = replace(port, channel=channel)
            self._journal.write("changes", time=self._now(), port=port.name, **channel.state)
            self._meters[port.name].set_rate(self._now(), channel.rate)

    def require_shaping(self, names: Collection[str] = ()) -> None:
        """Raise `ControllerError` if a user's controller has replaced the shaping of these ports, by default all."""
        if self._plan.controller is not None:
            self._net.fabric.require_shaping(self._net, [self._ports[name] for name in names or self._ports])

    def sample(self, timestamp: float) -> list[float | None]:
        """Record all port counters at `timestamp`, and return each port's utilisation since the last sample."""
        sent_bytes, utilisations = 0, []
        for port, counters in self._reader.read().items():
            baseline = self._baseline[port]
            size = counters.bytes - baseline.bytes
            sent_bytes += size if port in self._wan else 0
            self.drops[port] = counters.drops - baseline.drops
            utilisations.append(self._meters[port].sample(timestamp, size))
            self._journal.write(
                "links", time=timestamp, port=port, bytes=size, packets=counters.packets - baseline.packets,
                drops=self.drops[port], queue=counters.backlog, utilisation=utilisations[-1],
            )  # fmt: skip
        self.sent_bytes = sent_bytes
        return utilisations
