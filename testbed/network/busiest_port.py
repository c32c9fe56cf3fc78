"""The port that limits a pattern of traffic."""

from collections.abc import Mapping
from itertools import pairwise

from testbed.network.model import Network
from testbed.network.routes import find_site_paths, get_channels


def find_busiest_port(network: Network, traffic: Mapping[tuple[str, str], float]) -> tuple[str, float, float]:
    """Return the port that needs longest for the bytes between hosts, its bandwidth, and the seconds that it needs."""
    if network.has_unknown_routes:
        return "", 0.0, 0.0
    seconds: dict[tuple[str, float], float] = {}
    for (source, target), size in traffic.items():
        sites = find_site_paths(network)[network.get_site(source).name][network.get_site(target).name]
        for ends, channel in zip(
            pairwise([source, *sites, target]), get_channels(network, source, target), strict=True
        ):
            if channel.rate:
                key = ">".join(ends), channel.rate
                seconds[key] = seconds.get(key, 0.0) + 8 * size * channel.overhead / channel.rate
    port, rate = max(seconds, key=seconds.__getitem__, default=("", 0.0))
    return port, rate, seconds.get((port, rate), 0.0)
