"""Networks, sites and links in a few words."""

from __future__ import annotations

from testbed.analysis.text.caption import span, unit_of
from testbed.network.model import Channel, Site
from testbed.spec.network.topology import Topology


def headline(topology: Topology) -> str:
    """For example "aws10: 10 sites, 45 links, 10 workers, server in virginia"."""
    network = topology.network
    counts = [(len(network.sites), "site"), (len(network.links), "link"), (len(network.workers), "worker")]
    words = [f"{number} {what}{'s' if number != 1 else ''}" for number, what in counts]
    if network.server:
        words.append(f"server in {network.site_of(network.server).name}")
    return f"{network.name}: {', '.join(words)}"


def hosts_in_words(site: Site) -> str:
    """For example "server, w1", or "w1 ... w20"."""
    hosts = site.hosts
    return ", ".join(hosts) if len(hosts) <= 4 else f"{hosts[0]}, {hosts[1]} ... {hosts[-1]}"


def channel_in_words(channel: Channel) -> str:
    """For example "100 Mbit/s, 20 ms, loss 1 %"."""
    words = [] if channel.rate is None else [rate_in_words(channel.rate)]
    words.append(f"{span([1e3 * channel.delay])} ms")
    words += [f"jitter {span([1e3 * channel.jitter])} ms"] if channel.jitter else []
    words += [f"loss {span([100 * channel.loss])} %"] if channel.loss else []
    return ", ".join(words)


def rate_in_words(rate: float) -> str:
    """For example "7.9 Mbit/s"."""
    size, unit = unit_of(rate)
    return f"{span([rate / size])} {unit}"
