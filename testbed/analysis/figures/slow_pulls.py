"""How often a run pulls across a slow link that it could avoid. Every figure and the report quote this measure."""

import math
from dataclasses import dataclass

import numpy as np

from testbed.analysis.figures.drawing.link_rates import Slowdown, find_longest_slowdown, get_path_ports, get_port_rates
from testbed.analysis.figures.drawing.run_selection import get_run_spec
from testbed.analysis.measures.peer_selection import PULL_METRIC, list_neighbours
from testbed.network.routes import get_channels
from testbed.record.results import Results

MIN_BANDWIDTH_RATIO = 2.0
"""Ratio of the fastest path's bandwidth to a link's, from which the link is slow even without an event."""


@dataclass(frozen=True)
class SlowPulls:
    """The pulls of the workers that have both slow and other neighbours. Fractions are means over these workers."""

    slowdown: Slowdown
    is_event: bool
    """Whether an event slowed the links. Otherwise, they are configured to be slow."""
    slow_peers: dict[str, list[str]]
    """Each worker's neighbours across the slow links."""
    observed: float
    uniform: float
    """Fraction under a uniform choice among neighbours."""

    def __str__(self) -> str:
        return f"{self.observed:.0%} of pulls cross an avoidable slow link (uniform selection: {self.uniform:.0%})"

    def describe_scope(self) -> str:
        """Say in a clause which pulls are counted."""
        period = "over the whole run"
        if self.is_event:
            period = f"during the longest slowdown ({self.slowdown.start:.0f} to {self.slowdown.end:.0f} s)"
        return f"the percentages average the workers that have a choice, {period}"


def measure_slow_pulls(run: Results) -> SlowPulls | None:
    """Measure a run's longest slowdown, or else its permanently slow links. Return None if neither is avoidable."""
    spec = get_run_spec(run)
    if spec.network.has_unknown_routes:
        return None
    neighbours = list_neighbours(spec, run.notes)
    rates = get_port_rates(run, spec)
    event = find_longest_slowdown(rates, spec.horizon.time)
    if event and (pulls := _count_pulls(run, neighbours, event, is_event=True)):
        return pulls

    fastest = 0.0
    for worker, peers in neighbours.items():
        for peer in peers:
            bandwidth = min(channel.rate or math.inf for channel in get_channels(spec.network, peer, worker))
            fastest = max(fastest, bandwidth)
    ports = tuple(port for port, rate in rates.items() if MIN_BANDWIDTH_RATIO * rate.rates[0] <= fastest)
    return _count_pulls(run, neighbours, Slowdown(0.0, spec.horizon.time, ports, 1.0), is_event=False)


def _count_pulls(
    run: Results, neighbours: dict[str, list[str]], slowdown: Slowdown, *, is_event: bool
) -> SlowPulls | None:
    network = get_run_spec(run).network
    ports = set(slowdown.ports)
    notes = run.notes
    pulls = notes[(notes["name"] == PULL_METRIC) & notes["time"].between(slowdown.start, slowdown.end)]
    sources_by_worker = dict(list(pulls.groupby("node")["peer"]))
    slow_peers = {}
    observed = []
    uniform = []
    for worker, peers in neighbours.items():
        if not ports or (sources := sources_by_worker.get(worker)) is None:
            continue
        slow = [peer for peer in peers if ports.intersection(get_path_ports(network, peer, worker))]
        if 0 < len(slow) < len(peers):
            slow_peers[worker] = slow
            observed.append(sources.isin(slow).mean())
            uniform.append(len(slow) / len(peers))
    if not slow_peers:
        return None
    return SlowPulls(slowdown, is_event, slow_peers, float(np.mean(observed)), float(np.mean(uniform)))
