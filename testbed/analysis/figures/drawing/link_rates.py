"""Bandwidth of each link port over time, reconstructed from the network spec and the recorded link changes."""

import itertools
from collections import Counter
from collections.abc import Collection
from dataclasses import dataclass

import numpy as np
import numpy.typing as npt

from testbed.analysis.measures.time_intervals import merge_intervals
from testbed.analysis.text.network import format_rate
from testbed.network.model import Network
from testbed.network.routes import find_site_paths
from testbed.record.results import Results
from testbed.spec.run import RunSpec

FloatArray = npt.NDArray[np.float64]
MIN_SLOWDOWN = 1.5
"""Minimum ratio of configured to actual bandwidth for a link to be considered slow."""


@dataclass(frozen=True)
class PortRate:
    """Bandwidth of one link direction as a step function: `rates[i]` bit/s starting at `times[i]` seconds.

    The first entry is the configured bandwidth. A link that is down has a rate of 0.
    """

    times: FloatArray
    rates: FloatArray

    def integrate(self, times: FloatArray) -> FloatArray:
        """Return the cumulative capacity in bits at each of `times`."""
        cumulative = np.concatenate([[0.0], np.cumsum(self.rates[:-1] * np.diff(self.times))])
        step = np.searchsorted(self.times, times, "right") - 1
        capacity: FloatArray = cumulative[step] + self.rates[step] * (times - self.times[step])
        return capacity

    def compute_slowdown(self, start: float, end: float) -> float:
        """Return the ratio of configured to mean bandwidth in an interval, or infinity if the link was down."""
        first, last = self.integrate(np.array([start, end]))
        return float(self.rates[0] * (end - start) / (last - first)) if last > first else np.inf


@dataclass(frozen=True)
class Slowdown:
    """A period, in seconds, in which some ports are slow. `factor` is the largest of their mean slowdowns."""

    start: float
    end: float
    ports: tuple[str, ...]
    factor: float


def get_port_rates(run: Results, spec: RunSpec) -> dict[str, PortRate]:
    """Return the bandwidth of each rate-limited port, keyed by names such as "site1>hub"."""
    changes = dict(iter(run.changes.groupby("port")))
    by_port = {}
    for link in spec.network.links:
        for port, channel in link.ports.items():
            if channel.rate is None:
                continue
            times, rates = [0.0], [channel.rate]
            if port in changes:
                steps = changes[port].sort_values("time", kind="stable")
                times += list(steps["time"])
                rates += list(steps["rate"].where(steps["loss"] < 1, 0.0).fillna(channel.rate))
            by_port[port] = PortRate(np.array(times), np.array(rates))
    return by_port


def split_periods(run: Results, horizon: float, max_count: int, default_count: int) -> list[tuple[float, float]]:
    """Split a run at its link changes.

    Return `default_count` equal periods if no link changes or there would be more than `max_count` periods.
    """
    times = np.unique(run.changes["time"].round(1))
    times = times[(times > 0.01 * horizon) & (times < 0.99 * horizon)]
    inner = times if 0 < len(times) < max_count else np.linspace(0, horizon, default_count + 1)[1:-1]
    return list(itertools.pairwise([0.0, *map(float, inner), horizon]))


def find_slow_ports(rates: dict[str, PortRate], start: float, end: float) -> dict[str, float]:
    """Return the slowdown of each port that was slow in an interval."""
    factors = {port: rate.compute_slowdown(start, end) for port, rate in rates.items()}
    return {port: factor for port, factor in factors.items() if factor >= MIN_SLOWDOWN}


def find_longest_slowdown(rates: dict[str, PortRate], horizon: float) -> Slowdown | None:
    """Return the longest period in which a link is continuously slow, or None if no link ever is.

    Of equally long periods, it is the one with the largest slowdown. It includes all ports that are slow in exactly
    that period, such as both directions of a link.
    """
    periods: dict[tuple[float, float], dict[str, float]] = {}
    for port, rate in rates.items():
        times = np.append(rate.times, horizon).clip(0, horizon)
        is_slow = rate.rates * MIN_SLOWDOWN <= rate.rates[0]
        for start, end in zip(*merge_intervals(times[:-1][is_slow], times[1:][is_slow]), strict=True):
            period = round(float(start), 2), round(float(end), 2)  # emulated ports change microseconds apart
            if period[0] < period[1]:
                periods.setdefault(period, {})[port] = rate.compute_slowdown(start, end)
    slowdowns = [Slowdown(*period, tuple(ports), max(ports.values())) for period, ports in periods.items()]
    return max(slowdowns, key=lambda item: (round(item.end - item.start, 1), item.factor), default=None)


def find_impaired_ports(run: Results, spec: RunSpec, start: float, end: float) -> dict[str, float]:
    """Return the ports whose latency or packet loss was modified for at least 10% of an interval.

    Each port maps to a slowdown of 1.0, because its bandwidth may be unchanged.
    """
    slowdowns = {}
    changes = dict(iter(run.changes.groupby("port")))
    for link in spec.network.links:
        for port, channel in link.ports.items():
            if port not in changes:
                continue
            steps = changes[port].sort_values("time", kind="stable")
            times = np.clip(np.append(steps["time"], np.inf), start, end)
            unchanged = np.isclose(steps["delay"], channel.delay) & np.isclose(steps["loss"], channel.loss)
            if np.diff(times)[~unchanged].sum() >= 0.1 * (end - start):
                slowdowns[port] = 1.0
    return slowdowns


def get_path_ports(network: Network, source: str, target: str) -> list[str]:
    """Return the ports on the path from host `source` to host `target`, in order; none if it is unknown."""
    if network.has_unknown_routes:
        return []
    path = find_site_paths(network)[network.get_site(source).name][network.get_site(target).name]
    return [f"{a}>{b}" for a, b in itertools.pairwise(path)]


def get_leaf_labels(network: Network) -> dict[str, str]:
    """Map each leaf site with one or two hosts to a label such as "w3" or "w3/w4"."""
    degree = Counter(end for link in network.links for end in (link.a, link.b))
    return {site.name: "/".join(site.hosts) for site in network.sites if degree[site.name] == 1 <= len(site.hosts) <= 2}


def format_link(network: Network, port: str) -> str:
    """Name an access link after its hosts ("w3's link") and any other link after its two sites."""
    ends = port.split(">")
    owners = [owner for site, owner in get_leaf_labels(network).items() if site in ends]
    return f"{owners[0]}'s link" if len(owners) == 1 else "\N{EN DASH}".join(sorted(ends))


def format_port_rates(network: Network, ports: Collection[str], scale: float = 1.0) -> dict[str, str]:
    """Return a suffix with the configured bandwidth at full size for each port, such as " (2 Mbit/s)"; "" if none."""
    rates = {f"{link.a}>{link.b}": link.forward.rate for link in network.links}
    rates |= {f"{link.b}>{link.a}": link.backward.rate for link in network.links}
    for site in network.sites:
        for host in site.hosts:
            rates.setdefault(f"{host}>{site.name}", site.uplink.rate)
            rates.setdefault(f"{site.name}>{host}", site.lan.rate)
    return {port: f" ({format_rate(rate / scale)})" if (rate := rates.get(port)) else "" for port in ports}


def format_slowdown(factor: float) -> str:
    """Format a slowdown as "28x slower", or as "down" if it is infinite."""
    return "down" if np.isinf(factor) else f"{factor:.{0 if factor >= 10 else 1}f}x slower"
