"""The paths of a run, and the state and counters of their ports at any time."""

import math
from bisect import bisect_left, bisect_right
from collections import defaultdict
from collections.abc import Hashable
from functools import cache
from itertools import pairwise
from operator import itemgetter
from typing import Any, NamedTuple

import pandas as pd

from testbed.network.dynamics import may_reroute
from testbed.network.model import Channel, Network
from testbed.network.planner import label_router
from testbed.network.routes import find_site_paths, get_channels
from testbed.spec.engines import ENGINES
from testbed.spec.run import RunSpec

type PortPath = list[tuple[str, Channel]]
"""The name and the initial configuration of each port between two hosts."""
SMALL_QUEUE = 0.25
"""Fraction of a path's bandwidth-delay product below which a queue that overflows is blamed for TCP's small windows."""


class SmallQueue(NamedTuple):
    """A queue that is small for a path."""

    fraction: float
    """Its size as a fraction of the path's bandwidth-delay product."""
    port: str
    size: float
    """Size in bytes."""
    rtt: float
    """Round-trip time of the path in seconds."""


def drop_repeated_readings(links: pd.DataFrame) -> pd.DataFrame:
    """Keep one run's last reading of each port at each time, unless it exceeds the next.

    A run that ends at a sampling time may have two readings. Earlier versions of the simulator could also give the
    final reading a time before the one that it followed.
    """
    links = links.drop_duplicates(["time", "port"], keep="last")
    counters = ["bytes", "drops"]
    following = links.groupby("port", observed=True)[counters].shift(-1)
    is_misplaced = (links[counters] > following).any(axis="columns")
    return links[~is_misplaced]


def has_unknown_paths(run: RunSpec, end: float = math.inf) -> bool:
    """Return whether messages may have left their shortest paths before `end`. The simulator does not reroute."""
    if run.network.has_unknown_routes:
        return True
    return ENGINES[run.engine].emulated and may_reroute(run.network, run.events, min(end, run.horizon.time))


class PortStates:
    """Lookups in the `links` and `changes` tables of one run."""

    def __init__(self, network: Network, links: pd.DataFrame, changes: pd.DataFrame) -> None:
        self._network = network
        self._hosts = set(network.hosts)
        self._changes: dict[str, list[dict[Hashable, Any]]] = defaultdict(list)
        if not changes.empty:
            for change in changes.sort_values("time", kind="stable").to_dict("records"):
                self._changes[change["port"]].append(change)
        links = drop_repeated_readings(links)
        self._rows = links.groupby("port", observed=True).indices
        self._counters = {column: links[column].to_numpy() for column in ("time", "bytes", "packets", "drops")}
        self.get_path = cache(self._find_path)
        self._get_readings = cache(self._select_readings)
        self._get_throughputs = cache(self._list_throughputs)

    def is_monitored(self, port: str) -> bool:
        """Return whether a port has counters."""
        return port in self._rows

    def is_host_limit(self, port: str, channel: Channel) -> bool:
        """Return whether a port's rate is that of a host's `processing.throughput`."""
        rate = channel.rate or 0
        return any(math.isclose(throughput * channel.overhead, rate) for throughput in self._get_throughputs(port))

    def get_rate(self, port: str, channel: Channel, time: float) -> float:
        """Return a port's bandwidth in bit/s: 0 if it is down, and infinite if it is not shaped."""
        is_down = self._get_state(port, "loss", channel.loss, time) >= 1
        return 0.0 if is_down else self._get_state(port, "rate", channel.rate or math.inf, time)

    def get_delay(self, path: PortPath, time: float) -> float:
        """Return the propagation delay of a path in seconds."""
        return sum(self._get_state(port, "delay", channel.delay, time) for port, channel in path)

    def get_loss(self, path: PortPath, time: float) -> float:
        """Return the probability of random packet loss on a path."""
        return 1 - math.prod(1 - self._get_state(port, "loss", channel.loss, time) for port, channel in path)

    def get_drop_fraction(self, port: str) -> float:
        """Return the packets that a port dropped per packet that it sent, over the whole run."""
        if not self.is_monitored(port):
            return 0.0
        return self._get_readings(port, "drops")[-1] / max(1, self._get_readings(port, "packets")[-1])

    def find_small_queue(self, path: PortPath, rtt: float, time: float) -> SmallQueue | None:
        """Return the smallest queue of a path that overflowed during the run, if it is small for that path."""
        overflowed = [(port, channel) for port, channel in path if self._has_drops(port)]
        if not overflowed:
            return None
        rates = [self.get_rate(port, channel, time) for port, channel in path]
        rates += [channel.connection_bandwidth for _, channel in path if channel.connection_bandwidth]
        bdp = min(rates) * rtt / 8
        sizes = {port: self._get_state(port, "queue", channel.queue or math.inf, time) for port, channel in overflowed}
        port = min(sizes, key=sizes.__getitem__)
        if sizes[port] < SMALL_QUEUE * bdp < math.inf:
            return SmallQueue(sizes[port] / bdp, port, sizes[port], rtt)
        return None

    def get_byte_counts(self, port: str) -> tuple[list[float], list[float]]:
        """Return the times of a port's readings and the bytes that it had sent by each; empty if it has no counters."""
        port = self._get_recorded_name(port)
        if not self.is_monitored(port):
            return [], []
        return self._get_readings(port, "time"), self._get_readings(port, "bytes")

    def _has_drops(self, port: str) -> bool:
        return self.get_drop_fraction(self._get_recorded_name(port)) > 0

    def _get_recorded_name(self, port: str) -> str:
        if self.is_monitored(port):
            return port
        site, _, host = port.partition(">")  # emulated engines name a LAN's port after its router
        return f"{label_router(site)}>{host}"

    def get_utilisation(self, port: str, channel: Channel, time: float) -> float:
        """Return a port's utilisation between the readings around `time`. It includes background traffic."""
        rate = self.get_rate(port, channel, time)
        return 8 * self.get_growth(port, "bytes", time) / rate if rate else 0.0

    def get_growth(self, port: str, counter: str, time: float) -> float:
        """Return the increase per second of a port's counter between the readings around `time`."""
        if len(rows := self._rows.get(port, ())) < 2:
            return 0.0
        times = self._get_readings(port, "time")
        counts = self._get_readings(port, counter)
        last = min(max(bisect_left(times, time), 1), len(rows) - 1)
        increase = max(0, counts[last] - counts[last - 1])
        return float(increase / max(times[last] - times[last - 1], 1e-9))

    def _select_readings(self, port: str, column: str) -> list[float]:
        return list(self._counters[column][self._rows[port]].tolist())

    def _list_throughputs(self, port: str) -> list[float]:
        sites = map(self._network.get_site, self._hosts.intersection(port.split(">")))
        return [site.processing.throughput for site in sites if site.processing.throughput]

    def _find_path(self, source: str, target: str) -> PortPath:
        network = self._network
        try:
            sites = find_site_paths(network)[network.get_site(source).name][network.get_site(target).name]
        except KeyError:
            return []
        if source == target:
            return []
        names = [f"{a}>{b}" for a, b in pairwise([source, *sites, target])]
        wan = get_channels(network, source, target)[1:-1]
        channels = [network.get_site(source).uplink_port, *wan, network.get_site(target).port]
        return list(zip(names, channels, strict=True))

    def _get_state(self, port: str, column: str, default: float, time: float) -> float:
        """Return a property of a port at a time, which is `default` until the link changes."""
        changes = self._changes.get(port, [])
        count = bisect_right(changes, time, key=itemgetter("time"))
        if not count or pd.isna(value := changes[count - 1][column]):
            return default
        return float(value)
