"""Rate of each port of a link over time, from the network and the changes recorded during the run."""

from __future__ import annotations

import itertools
from collections import Counter
from dataclasses import dataclass

import numpy as np
import numpy.typing as npt

from testbed.network.model import Network
from testbed.network.routes import site_paths
from testbed.record.results import Results
from testbed.spec.run import RunSpec

Numbers = npt.NDArray[np.float64]
SLOWED = 1.5
"""factor below its configured rate from which on a link counts as slow."""


@dataclass(frozen=True)
class PortRate:
    """The rate of one direction of a link as a step function: `rates[i]` bit/s from `times[i]` seconds on.

    The first step is the configured rate. A link that is cut has a rate of 0.
    """

    times: Numbers
    rates: Numbers

    def capacity_until(self, moments: Numbers) -> Numbers:
        """Return the bits that it could have carried from the start until each moment."""
        before = np.concatenate([[0.0], np.cumsum(self.rates[:-1] * np.diff(self.times))])
        step = np.searchsorted(self.times, moments, "right") - 1
        capacity: Numbers = before[step] + self.rates[step] * (moments - self.times[step])
        return capacity

    def slowdown(self, start: float, end: float) -> float:
        """Return the configured rate over the mean rate between two moments; infinite if the link was cut."""
        first, last = self.capacity_until(np.array([start, end]))
        return float(self.rates[0] * (end - start) / (last - first)) if last > first else np.inf


def port_rates(run: Results, spec: RunSpec) -> dict[str, PortRate]:
    """Return the rate of every port, by names like "site1>hub"; ports without a rate are left out."""
    changed = dict(iter(run.changes.groupby("port")))
    rates_of = {}
    for link in spec.network.links:
        for port, channel in link.ports.items():
            if channel.rate is None:
                continue
            times, rates = [0.0], [channel.rate]
            if port in changed:
                steps = changed[port].sort_values("time", kind="stable")
                times += list(steps["time"])
                rates += list(steps["rate"].where(steps["loss"] < 1, 0.0).fillna(channel.rate))
            rates_of[port] = PortRate(np.array(times), np.array(rates))
    return rates_of


def steady_periods(run: Results, horizon: float, most: int, otherwise: int) -> list[tuple[float, float]]:
    """Split a run into periods between changes of links.

    If nothing changes, or there would be more than `most` periods, return `otherwise` equal ones.
    """
    changed = np.unique(run.changes["time"].round(1))
    changed = changed[(changed > 0.01 * horizon) & (changed < 0.99 * horizon)]
    inner = changed if 0 < len(changed) < most else np.linspace(0, horizon, otherwise + 1)[1:-1]
    return list(itertools.pairwise([0.0, *map(float, inner), horizon]))


def slow_ports(rates: dict[str, PortRate], start: float, end: float) -> dict[str, float]:
    """Return the slowdown of ports between two moments, for those that were slow."""
    factors = {port: rate.slowdown(start, end) for port, rate in rates.items()}
    return {port: factor for port, factor in factors.items() if factor >= SLOWED}


def altered_ports(run: Results, spec: RunSpec, start: float, end: float) -> dict[str, float]:
    """Return ports whose delay or loss differed from the configured one for a tenth of the time between two moments.

    Each maps to a slowdown of 1.0, as its rate may be unchanged.
    """
    altered = {}
    changed = dict(iter(run.changes.groupby("port")))
    for link in spec.network.links:
        for port, channel in link.ports.items():
            if port not in changed:
                continue
            steps = changed[port].sort_values("time", kind="stable")
            times = np.clip(np.append(steps["time"], np.inf), start, end)
            as_configured = np.isclose(steps["delay"], channel.delay) & np.isclose(steps["loss"], channel.loss)
            if np.diff(times)[~as_configured].sum() >= 0.1 * (end - start):
                altered[port] = 1.0
    return altered


def ports_between(network: Network, source: str, target: str) -> list[str]:
    """Return the ports that a message passes from host `source` to host `target`, in order."""
    path = site_paths(network)[network.site_of(source).name][network.site_of(target).name]
    return [f"{a}>{b}" for a, b in itertools.pairwise(path)]


def leaf_hosts(network: Network) -> dict[str, str]:
    """Return the hosts, "w3" or "w3/w4", of sites that have a single link and one or two hosts, by site."""
    ends = Counter(end for link in network.links for end in (link.a, link.b))
    return {site.name: "/".join(site.hosts) for site in network.sites if ends[site.name] == 1 <= len(site.hosts) <= 2}


def link_name(network: Network, port: str) -> str:
    """Name a link after the hosts behind it if one of its sites has no other, "w3's link"; else after both sites."""
    ends = port.split(">")
    owners = [owner for site, owner in leaf_hosts(network).items() if site in ends]
    return f"{owners[0]}'s link" if len(owners) == 1 else "\N{EN DASH}".join(sorted(ends))


def times_slower(factor: float) -> str:
    """Return, for example, "28x slower", or "cut"."""
    return "cut" if np.isinf(factor) else f"{factor:.{0 if factor >= 10 else 1}f}x slower"
