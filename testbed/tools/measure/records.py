"""The raw measurements, which are saved after each test. Rates are in bit/s, times in seconds and sizes in bytes."""

from collections.abc import Iterable, Sequence
from itertools import combinations, pairwise
from pathlib import Path
from statistics import median

from pydantic import BaseModel, ValidationError

from testbed.errors import UserError, convert_write_errors
from testbed.system.atomic_write import write_atomically

type Pair = tuple[str, str]
"""The names of a sending and a receiving host."""
MAX_SITE_RTT = 0.002
"""Largest RTT between the hosts of one site."""


class HostRecord(BaseModel):
    """A host's data address and TCP settings."""

    address: str
    congestion: str
    slow_start_after_idle: bool
    receive_buffer: int
    send_buffer: int
    iperf3_version: tuple[int, ...] = ()
    """Major and minor version; empty in older files."""


class PingRecord(BaseModel):
    """The RTT of each probe on an idle path, or None if it was lost."""

    pair: Pair
    rtts: list[float | None]


class FlowRecord(BaseModel):
    """One run of iperf3."""

    pair: Pair
    num_streams: int
    mtu: int
    is_truncated: bool
    """Whether the traffic limit ended it."""
    received: list[tuple[float, float]]
    """Times, and the bytes that had arrived by then."""
    sender: list[tuple[float, int, float]]
    """The end of each of the sender's intervals, its retransmissions, and the smoothed RTT."""
    backlog: int | None = None
    """Bytes that were written but had not arrived at the time limit; None if the test ended before it."""


class ExchangeRecord(BaseModel):
    """The time in which each of `hosts` sent a message to each other one."""

    hosts: list[str]
    size: int
    time: float
    """Seconds until `size` bytes had arrived everywhere, or all that did arrive."""
    flows: list[FlowRecord] = []
    """What arrived on each connection, by the seconds since its first byte was sent; empty in older files."""


def compute_exchange_time(flows: Sequence[FlowRecord], size: float) -> float:
    """Return the time at which every flow had delivered `size` bytes, or all that it did deliver."""
    times = []
    for flow in flows:
        wanted = min(size, flow.received[-1][1])
        for (start, before), (end, after) in pairwise(flow.received):
            if after >= wanted:
                times.append(start + (end - start) * (wanted - before) / (after - before))
                break
    return max(times)


class Measurements(BaseModel):
    """Everything that has been measured."""

    date: str
    is_finished: bool = False
    hosts: dict[str, HostRecord] = {}
    pings: list[PingRecord] = []
    tests: list[list[FlowRecord]] = []
    """The simultaneous flows of each test."""
    exchanges: list[ExchangeRecord] = []

    def list_probes(self, pair: Pair) -> list[float | None]:
        """Return the RTTs between two hosts, whichever of them sent the probe."""
        return [rtt for ping in self.pings if set(ping.pair) == set(pair) for rtt in ping.rtts]

    def get_rtt(self, pair: Pair) -> float:
        """Return the median RTT of an idle path."""
        return median(rtt for rtt in self.list_probes(pair) if rtt is not None)

    def find_test(self, pairs: Iterable[Pair], is_parallel: bool = True) -> list[FlowRecord]:
        """Return the last test of exactly these pairs with several streams or with one, or an empty list."""
        wanted = set(pairs)
        for flows in reversed(self.tests):
            if {flow.pair for flow in flows} == wanted and (flows[0].num_streams > 1) == is_parallel:
                return flows
        return []

    def list_exchanges(self, hosts: Sequence[str], size: int) -> list[ExchangeRecord]:
        """Return the exchanges of messages of this size between these hosts."""
        return [item for item in self.exchanges if set(item.hosts) == set(hosts) and item.size == size]

    def list_exchange_times(self, hosts: Sequence[str], size: int) -> list[float]:
        """Return the times of the exchanges between these hosts."""
        return [item.time for item in self.list_exchanges(hosts, size)]

    def select_complete(self, hosts: Sequence[str]) -> list[str]:
        """Return as many of the first hosts as have been tested with each other in both directions."""
        selected = list(hosts)
        for a, b in combinations(hosts, 2):
            if a in selected and b in selected and not (self.find_test([(a, b)]) and self.find_test([(b, a)])):
                selected.remove(b)
        return selected

    def group_by_site(self, hosts: Sequence[str]) -> list[list[str]]:
        """Group the hosts that are close enough to share an uplink. If all are, each is a site of its own."""
        sites: list[list[str]] = []
        for host in hosts:
            for site in sites:
                if all(self.get_rtt((host, other)) <= MAX_SITE_RTT for other in site):
                    site.append(host)
                    break
            else:
                sites.append([host])
        if len(sites) == 1:
            return [[host] for host in hosts]
        return sites

    def forget(self, host: str) -> None:
        """Remove every measurement that involves a host."""
        del self.hosts[host]
        self.pings = [ping for ping in self.pings if host not in ping.pair]
        self.tests = [flows for flows in self.tests if all(host not in flow.pair for flow in flows)]
        self.exchanges = [item for item in self.exchanges if host not in item.hosts]

    def save(self, path: Path) -> None:
        """Write the measurements as JSON."""
        with convert_write_errors():
            write_atomically(path, self.model_dump_json())


def load_measurements(path: Path) -> Measurements:
    """Read saved measurements, or raise `UserError` if the file holds something else."""
    try:
        return Measurements.model_validate_json(path.read_bytes())
    except ValidationError:
        raise UserError(f"{path} is not a file of measurements; use another --output, or --replace") from None


def list_outgoing(group: Sequence[str], hosts: Sequence[str]) -> list[Pair]:
    """Return the pairs from a group to those of `hosts` that are outside it."""
    return [(source, target) for source in group for target in hosts if target not in group]


def list_incoming(group: Sequence[str], hosts: Sequence[str]) -> list[Pair]:
    """Return the pairs to a group from those of `hosts` that are outside it."""
    return [(source, target) for target, source in list_outgoing(group, hosts)]
