"""Short descriptions of topologies, sites and links."""

from __future__ import annotations

from testbed.analysis.text.caption import span, unit_of
from testbed.network.model import Channel, Site
from testbed.spec.network.topology import Topology


def headline(topology: Topology) -> str:
    """Describe a topology, such as "aws10: 10 sites, 45 links, 10 workers, server in virginia"."""
    network = topology.network
    counts = [(len(network.sites), "site"), (len(network.links), "link"), (len(network.workers), "worker")]
    parts = [f"{count} {noun}{'s' if count != 1 else ''}" for count, noun in counts]
    if network.server:
        parts.append(f"server in {network.site_of(network.server).name}")
    return f"{network.name}: {', '.join(parts)}"


def hosts_in_words(site: Site) -> str:
    """List the hosts of a site, such as "server, w1" or "w1, w2 ... w20"."""
    hosts = site.hosts
    return ", ".join(hosts) if len(hosts) <= 4 else f"{hosts[0]}, {hosts[1]} ... {hosts[-1]}"


def channel_in_words(channel: Channel) -> str:
    """Describe one direction of a link, such as "100 Mbit/s, 20 ms, loss 1%"."""
    parts = [] if channel.rate is None else [rate_in_words(channel.rate)]
    parts.append(f"{span([1e3 * channel.delay])} ms")
    parts += [f"jitter {span([1e3 * channel.jitter])} ms"] if channel.jitter else []
    parts += [f"loss {span([100 * channel.loss])}%"] if channel.loss else []
    return ", ".join(parts)


def rate_in_words(rate: float) -> str:
    """Format a rate in bit/s with a suitable unit, such as "7.9 Mbit/s"."""
    size, unit = unit_of(rate)
    return f"{span([rate / size])} {unit}"
