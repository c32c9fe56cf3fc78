"""What the ports of a network carry during a run, and how they change, written down as it happens."""

from __future__ import annotations

import math
from collections.abc import Callable
from dataclasses import asdict
from typing import Any

from testbed.emulation.shaping import change_link, port_counters
from testbed.network.model import Link
from testbed.network.plan import Plan
from testbed.node.journal import Journal
from testbed.spec.horizon import Horizon

LEAST_SAMPLES = 40
"""readings of the port counters from start to horizon, for runs with fewer seconds than that."""


def sample_times(horizon: Horizon) -> list[float]:
    """Return when port counters are read, in seconds since training began: every second, and at the end."""
    count = max(LEAST_SAMPLES, math.ceil(horizon.time))
    return [horizon.time * i / count for i in range(count + 1)]


class Utilisation:
    """How much of a port's capacity was used between two readings, also while its rate changed."""

    def __init__(self, rate: float | None) -> None:
        self._rate, self._since, self._bits, self._carried = rate, 0.0, 0.0, 0

    def change(self, now: float, rate: float | None) -> None:
        """Set the port's rate, in bit/s, from `now` on."""
        self._bits += (self._rate or 0.0) * (now - self._since)
        self._rate, self._since = rate, now

    def used(self, now: float, carried: int) -> float | None:
        """Return the share used since the last reading. None at the start and without a rate.

        `carried` counts bytes since the start.
        """
        self.change(now, self._rate)
        bits, size = self._bits, carried - self._carried
        self._bits, self._carried = 0.0, carried
        return 8 * size / bits if bits > 0 and self._rate is not None else None


class PortRecorder:
    """Fills the tables `links` and `changes` of a run; `now` returns seconds since it began."""

    def __init__(self, net: Any, plan: Plan, journal: Journal, now: Callable[[], float]) -> None:
        self._net, self._plan, self._journal, self._now = net, plan, journal, now
        self._wan = {port.name for port in plan.ports if port.wan}
        self._before = port_counters(net, plan)  # what the probe and the handshakes sent is not the run's
        self._utilisations = {port.name: Utilisation(port.channel.rate) for port in plan.ports}
        self.sent_bytes = 0
        """bytes that have left the WAN ports."""

    def change(self, link: Link) -> None:
        """Change a link."""
        for port, channel in change_link(self._net, self._plan, link):
            self._journal.write("changes", time=self._now(), port=port.name, **asdict(channel))
            self._utilisations[port.name].change(self._now(), channel.rate)

    def read(self, due: float) -> list[float | None]:
        """Read the counters of all ports, and return how much of each one's capacity was used since the last reading.

        `due` is the time for which the reading counts.
        """
        sent, used = 0, []
        for port, count in port_counters(self._net, self._plan).items():
            before = self._before[port]
            size = count.bytes - before.bytes
            sent += size if port in self._wan else 0
            used.append(self._utilisations[port].used(due, size))
            self._journal.write(
                "links", time=due, port=port, bytes=size, packets=count.packets - before.packets,
                drops=count.drops - before.drops, queue=count.backlog, utilisation=used[-1],
            )  # fmt: skip
        self.sent_bytes = sent
        return used
