"""What a simulated run's workers and links have done so far. Nothing here influences the run."""

from __future__ import annotations

import asyncio
import math
from typing import Any

from testbed.api import Vector
from testbed.compute.inline import InlineComputer
from testbed.compute.shared_memory import Job
from testbed.engines.sim.flow_scheduler import Wires
from testbed.network.model import Channel, Link, Network

FULLEST = 3
"""how many ports are reported."""


class WatchedComputer(InlineComputer):
    """Counts the samples and computing time of its own node."""

    def __init__(self, *arguments: Any) -> None:
        super().__init__(*arguments)
        self.own = 0
        """samples."""
        self.busy = 0.0
        """virtual seconds of all jobs that have ended."""
        self._begun = 0.0
        self._loop = asyncio.get_running_loop()

    def begin(self, kind: Job, model: Vector, first: int, batch: int, steps: int, reset: bool, lr: float) -> None:
        self._begun = self._loop.time()
        super().begin(kind, model, first, batch, steps, reset, lr)

    def count(self, samples: int) -> None:
        super().count(samples)
        self.own += samples
        self.busy += self._loop.time() - self._begun


class WatchedWires(Wires):
    """Reads what ports have carried, including the bytes of transfers under way that have left already."""

    def __init__(self, network: Network) -> None:
        super().__init__(network)
        capacities = self.paths.capacities
        self._room = {port: 0.0 for port in self.paths.counted if capacities[port] < math.inf}
        """bytes that each port could have carried since the last reading."""
        self._since = 0.0
        self._before = list(self.carried)

    def sent(self, now: float) -> list[float]:
        """Return the bytes on the wire that each port has carried by now."""
        sent = list(self.carried)
        for flow, transfer in self._under_way.items():
            for port in transfer.path.ports:
                sent[port] += transfer.size - self._fluid.left(now, flow)
        return sent

    def change(self, link: Link) -> list[tuple[str, Channel]]:
        self._make_room(self._loop.time())
        return super().change(link)

    def fullest(self, now: float) -> dict[str, float]:
        """Return the utilisation (0 to 1) of the fullest ports since the last reading, the fullest first."""
        self._make_room(now)
        sent = self.sent(now)
        used = {port: (sent[port] - self._before[port]) / room for port, room in self._room.items() if room}
        self._before, self._room = sent, dict.fromkeys(self._room, 0.0)
        ports = sorted((port for port, share in used.items() if share > 0), key=lambda port: -used[port])
        return {self.paths.names[port]: round(used[port], 3) for port in ports[:FULLEST]}

    def _make_room(self, now: float) -> None:
        for port in self._room:
            self._room[port] += self.paths.capacities[port] * (now - self._since)
        self._since = now
