"""Whether a run's traffic met each event and each flow of cross traffic.

Messages tell when an algorithm used a route, and the counters of ports confirm that its data reached a link. Programs
record no messages, and ECMP and controllers choose their own paths, so there the counters decide alone.
"""

import math
from collections import defaultdict
from collections.abc import Iterator
from dataclasses import dataclass
from functools import cached_property
from itertools import islice, permutations

import numpy as np
import pandas as pd

from testbed.analysis.measures.network_bytes import get_hosts
from testbed.analysis.measures.time_intervals import NO_INTERVALS, FloatArray, Intervals, merge_intervals
from testbed.network import routes
from testbed.network.dynamics import Event, expand_event, may_reroute, number_streams
from testbed.network.link_state import Effect
from testbed.network.model import Network
from testbed.network.traffic import SEND_INTERVAL, Traffic
from testbed.spec.engines import ENGINES
from testbed.spec.rng import RngStream, make_rng
from testbed.spec.run import RunSpec

DATA_PACKET = 500
"""Bytes above which a packet or a message is more than an acknowledgement or a control message."""
MAX_TRANSFERS = 10_000
"""Number of a flow's transfers after which it counts as continuous."""
RAMP_UP_RTTS = 10
"""Round trips that are allowed for a transfer of cross traffic to reach its bandwidth."""


@dataclass(frozen=True)
class Unmet:
    """The indices of a run's events and flows that its traffic never met."""

    events: tuple[int, ...]
    flows: tuple[int, ...]


def find_unmet(run: RunSpec, messages: pd.DataFrame, counters: pd.DataFrame, end: float) -> Unmet:
    """Return what the traffic of one run did not meet before `end`, given its tables `messages` and `links`."""
    if not counters.empty:  # the last sample marks the end of a program that exits
        end = min(end, counters["time"].max())
    usage = _Usage(run, messages, counters, end)
    events = []
    for index, (event, stream) in enumerate(zip(run.events, number_streams(run.events), strict=True)):
        if not any(usage.meets_effect(effect) for effect in _list_effects(run, event, stream)):
            events.append(index)
    flows = []
    for index, (flow, transfers) in enumerate(zip(run.traffic, run.generate_traffic(), strict=True)):
        if not usage.meets_flow(flow, _find_active_periods(run, flow, transfers, end)):
            flows.append(index)
    return Unmet(tuple(events), tuple(flows))


def _list_effects(run: RunSpec, event: Event, stream: int) -> list[Effect]:
    """Return the periods in which an event changes a link."""
    if event.kind == "trace":  # it applies throughout
        return [Effect(0.0, math.inf, a, b, loss=float(event.cuts_links)) for a, b in event.links]
    rng = make_rng(run.seed, RngStream.EVENTS, stream)
    effects = expand_event(run.network, event, rng, run.horizon.time)
    return [effect for effect in effects if effect != Effect(effect.start, effect.end, effect.a, effect.b)]


def _find_active_periods(run: RunSpec, flow: Traffic, transfers: Iterator[tuple[float, int]], end: float) -> Intervals:
    """Return the periods before `end` in which a flow may have data to send."""
    network = run.network
    channels = routes.list_possible_channels(network, flow.source, flow.target)
    rate = min(channel.connection_rate or math.inf for channel in channels)
    margin = SEND_INTERVAL + RAMP_UP_RTTS * routes.compute_rtt(network, flow.source, flow.target)
    # Events, losses and other flows can hold its data back for any time.
    is_predictable = not run.events and len(run.traffic) == 1 and not any(channel.loss for channel in channels)
    starts: list[float] = []
    ends: list[float] = []
    finish = 0.0
    for time, size in islice(transfers, MAX_TRANSFERS):
        if time >= end:
            break
        finish = max(finish, time) + 8 * size * network.framing.overhead / rate
        starts.append(time)
        if not is_predictable or len(starts) == MAX_TRANSFERS:
            ends.append(end)
            break
        ends.append(min(finish + margin, end))
    return merge_intervals(starts, ends)


def _overlaps(intervals: Intervals, start: float, end: float) -> bool:
    """Return whether any of the merged `intervals` overlaps the time from `start` to `end`."""
    starts, ends = intervals
    first = int(np.searchsorted(ends, start, side="right"))
    return first < len(starts) and bool(starts[first] < end)


def _list_ports(network: Network, source: str, target: str) -> list[str]:
    """Return the ports that packets between two hosts may cross, including those of LANs that limit them."""
    origin, destination = network.get_site(source), network.get_site(target)
    ports = [f"{a}>{b}" for a, b in routes.list_hops(network, [origin.name], destination.name)]
    if origin.uplink_port.rate:
        ports.append(f"{source}>{origin.name}")
    if destination.port.rate:
        ports.append(f"{destination.name}>{target}")
    return ports


class _Usage:
    """The times at which one run used each port."""

    def __init__(self, run: RunSpec, messages: pd.DataFrame, counters: pd.DataFrame, end: float) -> None:
        self._run = run
        self._network = run.network
        self._counters = counters
        self._end = end
        self._has_messages = not messages.empty
        self._messages = messages[messages["sent"] < end]
        self._min_data_size = min(DATA_PACKET, messages["bytes"].max() / 4) if len(messages) else 0
        self._counted: dict[str, Intervals] = {}
        has_own_routes = run.network.controller is not None and run.network.has_unknown_routes
        self._is_rerouted = has_own_routes or may_reroute(run.network, run.events)

    def meets_effect(self, effect: Effect) -> bool:
        """Return whether traffic was on a link, or waited for it, while an effect lasted."""
        start, end = effect.start, min(effect.end, self._end)
        if start >= end:
            return False
        is_bandwidth_only = effect.delay is None and effect.loss is None
        in_flight = self._data_in_flight if is_bandwidth_only else self._in_flight
        for port in (f"{effect.a}>{effect.b}", f"{effect.b}>{effect.a}"):
            if not _overlaps(self._select(in_flight, port), start, end):
                continue
            if effect.loss == 1:  # nothing crosses a link that is down
                if self._knows_routes or self._was_in_use(port, start, end):
                    return True
            elif _overlaps(self._count(port), start, end):
                return True
        return False

    def meets_flow(self, flow: Traffic, periods: Intervals) -> bool:
        """Return whether data shared a port with a flow while it was active. Counters cannot tell the two apart."""
        for port in _list_ports(self._network, flow.source, flow.target):
            in_flight = self._select(self._data_in_flight, port)
            if any(_overlaps(in_flight, start, end) for start, end in zip(*periods, strict=True)):
                return True
        return False

    @property
    def _knows_routes(self) -> bool:
        return self._has_messages and not (self._is_rerouted or self._network.has_unknown_routes)

    def _was_in_use(self, port: str, start: float, end: float) -> bool:
        """Return whether a port carried data before a cut ended, or could not yet have carried any."""
        is_early = not any(_overlaps(self._count(name), 0.0, start) for name in self._counter_rows)
        return is_early or _overlaps(self._count(port), 0.0, end)

    def _select(self, in_flight: dict[str, Intervals], port: str) -> Intervals:
        if self._is_rerouted:  # any message may have crossed the port
            return in_flight.get("", NO_INTERVALS)
        return in_flight.get(port, NO_INTERVALS)

    @cached_property
    def _in_flight(self) -> dict[str, Intervals]:
        return self._route(self._messages)

    @cached_property
    def _data_in_flight(self) -> dict[str, Intervals]:
        return self._route(self._messages[self._messages["bytes"] >= self._min_data_size])

    def _route(self, messages: pd.DataFrame) -> dict[str, Intervals]:
        """Return the periods in which messages were under way, by the ports of their routes."""
        parts: dict[str, list[Intervals]] = defaultdict(list)
        for source, target, periods in self._iter_pairs(messages):
            for port in [""] if self._is_rerouted else _list_ports(self._network, source, target):
                parts[port].append(periods)
        return {port: merge_intervals(*map(np.concatenate, zip(*lists, strict=True))) for port, lists in parts.items()}

    def _iter_pairs(self, messages: pd.DataFrame) -> Iterator[tuple[str, str, Intervals]]:
        """Yield each pair of hosts with the periods of its messages. Without a record, any pair may always send."""
        if not self._has_messages:
            always: Intervals = np.zeros(1), np.full(1, math.inf)
            hosts = {*self._network.workers, *self._network.get_hosts("server")}
            hosts.update(host for program in self._run.algorithm.programs for host in program.on)
            for source, target in permutations(hosts, 2):
                yield source, target, always
            return
        sent = messages["sent"].to_numpy(float)
        arrived = messages["arrived"].fillna(math.inf).to_numpy(float)
        pairs = pd.DataFrame({"source": get_hosts(messages["source"]), "target": get_hosts(messages["target"])})
        for (source, target), rows in pairs.groupby(["source", "target"]).indices.items():  # type: ignore[misc]
            if source != target:
                yield source, target, (sent[rows], arrived[rows])

    @cached_property
    def _counter_rows(self) -> dict[str, pd.DataFrame]:
        return {str(port): rows for port, rows in self._counters.groupby("port", observed=True)}

    def _count(self, port: str) -> Intervals:
        """Return the sampling intervals in which a port sent data. Without any counters, that may be at any time."""
        if port not in self._counted:
            self._counted[port] = self._read_counters(port)
        return self._counted[port]

    def _read_counters(self, port: str) -> Intervals:
        rows = self._counter_rows.get(port)
        if rows is None and self._counter_rows and ENGINES[self._run.engine].simulated:
            return NO_INTERVALS  # the simulator omits the idle ports of a large network
        if rows is None:
            return np.zeros(1), np.full(1, math.inf)
        times: FloatArray = np.append(0.0, rows["time"].to_numpy(float))
        sent, packets = (np.diff(rows[column].to_numpy(float), prepend=0.0) for column in ("bytes", "packets"))
        min_packet = 0 if self._knows_routes else self._min_data_size
        is_active = sent > min_packet * packets
        return merge_intervals(times[:-1][is_active], times[1:][is_active])
