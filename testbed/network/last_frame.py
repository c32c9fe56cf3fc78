"""The transmission time of the last frame of a message, on a slow path.

htb releases a packet at the start of its transmission, and makes the next one wait. Without a burst, a message thus
lacks only the time of its last packet. The sender puts the last segment in a packet of its own, and the receiver waits
until the slowest port would have transmitted it. This adds no segment, so windows, losses and traffic stay the same.

Programs get the same from `testbed.network.wires`, which costs more CPU time.
"""

import math
from bisect import bisect_right
from collections.abc import Sequence
from itertools import pairwise
from typing import NamedTuple

from testbed.network.model import HEADER_SIZE, MAX_SLOW_RATE, Change, Network
from testbed.network.routes import find_site_paths, is_routed


class _Schedule(NamedTuple):
    """The rates of a port in bit/s. Each but the last ends at the time with the same index."""

    ends: list[float]
    rates: list[float]


class LastFrame:
    """The last frame of each message on one path. Times are in seconds since the start of training."""

    def __init__(self, mss: int, fixed_rate: float, schedules: Sequence[_Schedule]) -> None:
        self.mss = mss
        self._fixed_rate = fixed_rate
        self._schedules = schedules

    def get_segment_size(self, size: int, time: float) -> int:
        """Return the bytes at the end of a message that need a packet of their own; 0 while the path is fast."""
        rate, _ = self._find_rate(time)
        return (size - 1) % self.mss + 1 if rate <= MAX_SLOW_RATE else 0

    def get_size(self, size: int) -> int:
        """Return the bytes on the wire of the last frame of a message of `size` bytes."""
        return (size - 1) % self.mss + 1 + HEADER_SIZE

    def get_arrival(self, frame_size: int, time: float) -> float:
        """Return the time at which `frame_size` bytes, which the network released at `time`, have been transmitted."""
        bits = 8.0 * frame_size
        while True:
            rate, end = self._find_rate(time)
            if rate > MAX_SLOW_RATE:
                return time
            if time + bits / rate <= end:
                return time + bits / rate
            bits -= rate * (end - time)
            time = end

    def _find_rate(self, time: float) -> tuple[float, float]:
        """Return the slowest rate of the path, and the time until which it holds."""
        rate = self._fixed_rate
        end = math.inf
        for ends, rates in self._schedules:
            index = bisect_right(ends, time)
            rate = min(rate, rates[index])
            if index < len(ends):
                end = min(end, ends[index])
        return rate, end


class SlowPaths:
    """The paths of a network that are slow at any time. Where routes are unknown, it assumes the shortest."""

    def __init__(self, network: Network, changes: Sequence[Change]) -> None:
        self._network = network
        self._routes = find_site_paths(network)
        self._mss = network.framing.mss
        self._paths: dict[tuple[str, str], LastFrame | None] = {}
        schedules = {}
        for link in network.links:
            schedules[link.a, link.b] = _Schedule([], [link.forward.rate or math.inf])
            schedules[link.b, link.a] = _Schedule([], [link.backward.rate or math.inf])
        for change in changes:
            link = change.link
            for hop, channel in (((link.a, link.b), link.forward), ((link.b, link.a), link.backward)):
                schedules[hop].ends.append(change.time)
                schedules[hop].rates.append(channel.rate or math.inf)
        self._slow_hops = {hop: item for hop, item in schedules.items() if min(item.rates) <= MAX_SLOW_RATE}

    @property
    def exist(self) -> bool:
        """Whether any port between two hosts is slow at any time."""
        network = self._network
        if any(site.port.is_slow or site.uplink_port.is_slow for site in network.sites if site.hosts):
            return True
        hops = self._slow_hops
        links = (link for link in network.links if (link.a, link.b) in hops or (link.b, link.a) in hops)
        return any(is_routed(network, link) for link in links)

    def find(self, source: str, target: str) -> LastFrame | None:
        """Return the last frame of messages between two hosts, or None if their path is never slow."""
        if source == target:
            return None
        sites = self._network.get_site(source).name, self._network.get_site(target).name
        if sites not in self._paths:
            self._paths[sites] = self._build(source, target)
        return self._paths[sites]

    def _build(self, source: str, target: str) -> LastFrame | None:
        origin = self._network.get_site(source)
        destination = self._network.get_site(target)
        fixed_rate = min(origin.uplink_port.rate or math.inf, destination.port.rate or math.inf)
        changing = []
        for hop in pairwise(self._routes.find(origin.name, destination.name)):
            schedule = self._slow_hops.get(hop)
            if schedule and schedule.ends:
                changing.append(schedule)
            elif schedule:
                fixed_rate = min(fixed_rate, schedule.rates[0])
        if fixed_rate > MAX_SLOW_RATE and not changing:
            return None
        return LastFrame(self._mss, fixed_rate, changing)
