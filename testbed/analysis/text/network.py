"""Short descriptions of topologies, sites and links."""

from collections.abc import Iterable

from testbed.analysis.text.environment import choose_rate_unit, describe_limits, format_range
from testbed.network.model import Channel, Site
from testbed.spec.network.topology import Topology


def describe_topology(topology: Topology) -> str:
    """Describe a topology, such as "aws10: 10 sites, 45 links, 10 workers, server in virginia"."""
    network = topology.network
    counts = [(len(network.sites), "site"), (len(network.links), "link"), (len(network.workers), "worker")]
    parts = [f"{count} {noun}{'s' if count != 1 else ''}" for count, noun in counts]
    if network.server:
        parts.append(f"server in {network.get_site(network.server).name}")
    for timeout in dict.fromkeys(site.nat_timeout for site in network.sites if site.nat_timeout):
        names = [site.name for site in network.sites if site.nat_timeout == timeout]
        sites = " and ".join(names) if len(names) <= 2 else f"{len(names)} sites"
        parts.append(f"{sites} behind NAT (idle timeout {timeout:,.0f} s)")
    return f"{network.name}: {', '.join(parts + describe_limits(network))}"


def format_hosts(site: Site) -> str:
    """List the hosts of a site, such as "server, w1" or "w1, w2 ... w20"."""
    hosts = site.hosts
    return ", ".join(hosts) if len(hosts) <= 4 else f"{hosts[0]}, {hosts[1]} ... {hosts[-1]}"


def describe_channel(channel: Channel) -> str:
    """Describe one direction of a link, such as "100 Mbit/s, 20 ms, loss 1%"."""
    parts = [] if channel.rate is None else [format_rate(channel.rate)]
    parts += [f"{format_rate(channel.connection_bandwidth)} per connection"] if channel.connection_bandwidth else []
    parts.append(f"{format_range([1e3 * channel.delay])} ms")
    parts += [f"jitter {format_range([1e3 * channel.jitter])} ms"] if channel.jitter else []
    parts += [f"loss {format_range([100 * channel.loss])}%"] if channel.loss else []
    return ", ".join(parts)


def format_rate(rate: float) -> str:
    """Format a rate in bit/s with a suitable unit, such as "7.9 Mbit/s"."""
    size, unit = choose_rate_unit(rate)
    return f"{format_range([rate / size])} {unit}"


def format_step_times(seconds: Iterable[float]) -> str:
    """Format the range of step times, such as "300-900 ms" or "2 s"."""
    times = list(seconds)
    if max(times) >= 10 or min(times) >= 1:
        return f"{format_range(times)} s"
    return f"{format_range(1e3 * time for time in times)} ms"
