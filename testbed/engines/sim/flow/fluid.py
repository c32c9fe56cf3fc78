"""Fluid model of max-min fair bandwidth sharing.

The model is deterministic, and the caller supplies the time. Rates are recomputed lazily, and only for flows that are
connected to a change through shared ports. Starting or ending a flow does not affect a port that cannot be full.
"""

import math
from collections.abc import Iterable, Sequence
from heapq import heappop, heappush

EPSILON = 1e-9
"""Completion threshold for a flow's remaining bytes."""


class Flow:
    """A transfer along a fixed path. Only `FluidModel` may modify it."""

    __slots__ = ("flow_id", "generation", "max_rate", "path", "rate", "remaining", "updated_at")

    def __init__(
        self, flow_id: int, path: tuple[int, ...], size: float, now: float, max_rate: float = math.inf
    ) -> None:
        self.flow_id, self.path = flow_id, path
        self.max_rate = max_rate
        """The sender's own limit in bytes/s."""
        self.remaining = size
        """Unsent bytes as of `updated_at`."""
        self.updated_at = now
        self.rate = 0.0
        """Current rate in bytes/s."""
        self.generation = 0
        """Counter incremented on each rate change and on removal, to invalidate stale heap entries."""


class FluidModel:
    """Flows over ports with capacities in bytes/s. Unshaped ports have infinite capacity."""

    def __init__(self, capacities: Sequence[float]) -> None:
        self._capacities = list(capacities)
        self._flows: list[dict[int, Flow]] = [{} for _ in capacities]
        self._peak_rates = [0.0] * len(capacities)
        """For each port, a rate that none of its flows can exceed."""
        self._completions: list[tuple[float, int, int, Flow]] = []
        self._dirty_ports: dict[int, None] = {}
        """Ordered set of ports whose flow rates must be recomputed."""
        self._new_flows: dict[int, Flow] = {}
        self._last_id = 0
        self._now = 0.0

    def start(self, now: float, path: tuple[int, ...], size: float, max_rate: float = math.inf) -> Flow:
        """Start a flow of `size` bytes at up to `max_rate` bytes/s."""
        self._now = now
        self._last_id += 1
        flow = Flow(self._last_id, path, size, now, max_rate)
        self._new_flows[flow.flow_id] = flow
        self._raise_peak_rates(flow)
        for port in path:
            self._flows[port][flow.flow_id] = flow
        self._mark_contended_ports(path)
        return flow

    def stop(self, now: float, flow: Flow) -> float:
        """Abort a flow and return its unsent bytes."""
        self._now = now
        self._update_remaining(flow)
        self._remove(flow)
        return flow.remaining

    def set_capacity(self, now: float, port: int, capacity: float) -> None:
        """Set the capacity of a shaped port to a finite value, which may be 0."""
        self._now = now
        self._capacities[port] = capacity
        for flow in self._flows[port].values():
            self._raise_peak_rates(flow)
        self._dirty_ports[port] = None

    def set_max_rate(self, now: float, flow: Flow, max_rate: float) -> None:
        """Change the limit of an active flow."""
        self._now = now
        flow.max_rate = max_rate
        self._raise_peak_rates(flow)
        self._new_flows[flow.flow_id] = flow
        self._dirty_ports.update(dict.fromkeys(flow.path))

    def get_rate(self, flow: Flow) -> float:
        """Return the current rate of a flow in bytes/s."""
        if self._dirty_ports or self._new_flows:
            self._update_rates()
        return flow.rate

    def get_remaining(self, now: float, flow: Flow) -> float:
        """Return the bytes that have not been sent yet."""
        return max(0.0, flow.remaining - flow.rate * (now - flow.updated_at)) if flow.rate < math.inf else 0.0

    def next_completion(self) -> float:
        """Return the time of the next flow completion, or infinity if there is none."""
        if self._dirty_ports or self._new_flows:
            self._update_rates()
        while self._completions:
            when, _, generation, flow = self._completions[0]
            if flow.generation == generation:
                return when
            heappop(self._completions)
        return math.inf

    def advance(self, now: float) -> list[Flow]:
        """Remove and return the flows completed by `now`, ordered by completion time and then by start."""
        completed: list[Flow] = []
        while self.next_completion() <= now:
            flow = heappop(self._completions)[3]
            self._now = max(self._now, min(now, flow.updated_at + (flow.remaining / flow.rate if flow.rate else 0.0)))
            completed.append(flow)
            # Remove simultaneous completions together, so that rates are recomputed only once.
            while self._completions and self._completions[0][0] <= self._now + 1e-12:
                _, _, generation, other = heappop(self._completions)
                if other.generation == generation and other is not flow:
                    completed.append(other)
                    self._remove(other)
            self._remove(flow)
        self._now = now
        return completed

    def _remove(self, flow: Flow) -> None:
        flow.generation += 1
        self._new_flows.pop(flow.flow_id, None)
        self._mark_contended_ports(flow.path)
        for port in flow.path:
            del self._flows[port][flow.flow_id]

    def _raise_peak_rates(self, flow: Flow) -> None:
        rate = self._get_capacity(flow)
        for port in flow.path:
            self._peak_rates[port] = max(self._peak_rates[port], rate)

    def _mark_contended_ports(self, path: tuple[int, ...]) -> None:
        """Mark the ports as dirty that several flows share and may fill."""
        for port in path:
            num_flows = len(self._flows[port])
            if num_flows > 1 and num_flows * self._peak_rates[port] >= self._capacities[port]:
                self._dirty_ports[port] = None

    def _update_remaining(self, flow: Flow) -> None:
        if self._now > flow.updated_at:
            if flow.rate < math.inf:
                flow.remaining = max(0.0, flow.remaining - flow.rate * (self._now - flow.updated_at))
            flow.updated_at = self._now

    def _update_rates(self) -> None:
        """Compute the rates of new flows and of all flows connected to a dirty port."""
        new_flows, ports = self._new_flows, self._dirty_ports
        self._new_flows, self._dirty_ports = {}, {}
        flows: dict[int, Flow] = {}
        stack = list(ports)
        while stack:
            for flow in self._flows[stack.pop()].values():
                if flow.flow_id not in flows:
                    flows[flow.flow_id] = flow
                    for port in flow.path:
                        if port not in ports:
                            ports[port] = None
                            stack.append(port)
        if flows:
            for flow, rate in self._water_fill([flows[flow_id] for flow_id in sorted(flows)], sorted(ports)):
                self._set_rate(flow, rate)
        for flow_id, flow in new_flows.items():
            if flow_id not in flows:  # no contended ports
                self._set_rate(flow, self._get_capacity(flow))

    def _set_rate(self, flow: Flow, rate: float) -> None:
        if rate == flow.rate and flow.generation:
            return
        self._update_remaining(flow)
        flow.rate = rate
        flow.generation += 1
        if flow.remaining <= EPSILON or rate == math.inf:
            heappush(self._completions, (self._now, flow.flow_id, flow.generation, flow))
        elif rate > 0:
            heappush(self._completions, (self._now + flow.remaining / rate, flow.flow_id, flow.generation, flow))

    def _get_capacity(self, flow: Flow) -> float:
        """Return the rate of a flow that has its path to itself."""
        return min([flow.max_rate] + [self._capacities[port] for port in flow.path])

    def _water_fill(self, flows: list[Flow], ports: list[int]) -> list[tuple[Flow, float]]:
        """Compute max-min fair rates by water-filling, starting at the port with the smallest fair share."""
        if len(flows) == 1:
            return [(flows[0], self._get_capacity(flows[0]))]
        residual = {port: self._capacities[port] for port in ports}
        num_flows = {port: len(self._flows[port]) for port in ports}
        heap = sorted((residual[port] / num_flows[port], port) for port in ports if num_flows[port])
        unassigned = {flow.flow_id for flow in flows if flow.path}
        rates = [(flow, flow.max_rate) for flow in flows if not flow.path]
        limited = sorted((flow for flow in flows if flow.max_rate < math.inf), key=lambda flow: -flow.max_rate)
        while heap:
            level, port = heappop(heap)
            if not num_flows[port]:
                continue
            fair_share = max(0.0, residual[port]) / num_flows[port]
            if fair_share > level:  # some of its flows are bottlenecked elsewhere
                heappush(heap, (fair_share, port))
                continue
            bottlenecked: Iterable[Flow] = self._flows[port].values()
            if limited and limited[-1].max_rate < level:  # a flow reaches its own limit before any port is full
                heappush(heap, (level, port))
                level = limited[-1].max_rate
                bottlenecked = [limited.pop()]
            for flow in bottlenecked:
                if flow.flow_id in unassigned:
                    unassigned.discard(flow.flow_id)
                    rates.append((flow, level))
                    for hop in flow.path:
                        residual[hop] -= level
                        num_flows[hop] -= 1
        return rates
