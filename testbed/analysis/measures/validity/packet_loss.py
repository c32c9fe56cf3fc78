"""Detection of packet loss that is too heavy for accurate times."""

import math
from itertools import islice, permutations

from testbed.network.model import Network
from testbed.network.routes import get_channels
from testbed.record.results import Results

MAX_LOSS = 0.01
"""Packet loss above which the testbed is slower than real networks; see docs/fidelity.md."""
MAX_PATHS = 10_000
"""Number of routes that are checked for loss, which covers all of them on up to 50 sites."""


def has_lossy_path(network: Network) -> bool:
    """Return whether a route between the workers and the server loses more than `MAX_LOSS` of its packets."""
    sites: dict[str, list[str]] = {}
    for host in dict.fromkeys(filter(None, (network.server, *network.workers))):
        sites.setdefault(network.get_site(host).name, []).append(host)
    links = [channel for link in network.links for channel in (link.forward, link.backward)]
    lans = [channel for site in network.sites for channel in (site.lan, site.uplink)]
    if sum(channel.loss for channel in (*links, *lans)) <= MAX_LOSS:
        return False
    if network.has_unknown_routes and any(MAX_LOSS < channel.loss < 1 for channel in links):
        return True
    hosts = [host for own in sites.values() for host in own[:2]]
    paths = (get_channels(network, *pair) for pair in islice(permutations(hosts, 2), MAX_PATHS))
    return any(MAX_LOSS < round(1 - math.prod(1 - channel.loss for channel in path), 9) < 1 for path in paths)


def has_lossy_changes(results: Results) -> bool:
    """Return whether events kept a port's loss above `MAX_LOSS` for at least half of a run."""
    if not results.changes["loss"].between(MAX_LOSS, 1, inclusive="neither").any():
        return False
    ends = {key: run.horizon.time for key, run in results.specs.items()} | results.ends
    for (label, seed, _), rows in results.changes.groupby(["algorithm", "seed", "port"], observed=True):
        end = ends[str(label), int(str(seed))]
        starts = rows["time"].clip(upper=end)
        durations = starts.shift(-1, fill_value=end) - starts
        if durations[rows["loss"].between(MAX_LOSS, 1, inclusive="neither")].sum() >= end / 2:
            return True
    return False
