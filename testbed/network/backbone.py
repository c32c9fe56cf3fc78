"""Backbone topologies (sites and links without hosts) and the placement of hosts on them.

Backbones are imported from measured matrices and published networks. Hosts are named `w1`, `w2`, ... and `server`.
"""

from collections.abc import Mapping
from dataclasses import dataclass, field, replace

from testbed.network.model import Channel, Link, Network, Site


@dataclass(frozen=True)
class Backbone:
    """A topology without hosts. Unknown link rates are None."""

    name: str
    sites: tuple[str, ...]
    links: tuple[Link, ...]
    coordinates: Mapping[str, tuple[float, float]] = field(default_factory=dict)
    """Latitude and longitude in degrees, by site, where known."""
    routes: str = "least-delay"
    """Routing policy; see `Network.routes`."""
    note: str = ""
    """Description of any parts of the source file that were skipped."""
    host_rates: Mapping[str, tuple[float, float]] = field(default_factory=dict)
    """Uplink and downlink bandwidth of each host in bit/s, by site, where known."""
    notes: tuple[str, ...] = ()
    """Description of how the source file was read: a summary, followed by details."""

    def with_connection_limits(self, slowdown: float) -> Backbone:
        """Return a copy in which each link's rate, divided by `slowdown`, limits each connection instead."""

        def convert(channel: Channel) -> Channel:
            return replace(channel, rate=None, connection_bandwidth=channel.rate and channel.rate / slowdown)

        links = (replace(link, forward=convert(link.forward), backward=convert(link.backward)) for link in self.links)
        return replace(self, links=tuple(links))

    def with_rates(self, rate: float | None, slowdown: float, default: float | None = None) -> Backbone:
        """Return a copy with link rates set to `rate` or, if unknown, `default`, and then divided by `slowdown`."""

        def adjust(channel: Channel) -> Channel:
            base_rate = rate or channel.rate or default
            return replace(channel, rate=None if base_rate is None else base_rate / slowdown)

        links = (replace(link, forward=adjust(link.forward), backward=adjust(link.backward)) for link in self.links)
        host_rates = {site: (up / slowdown, down / slowdown) for site, (up, down) in self.host_rates.items()}
        return replace(self, links=tuple(links), host_rates=host_rates)


def sort_by_rank(sites: tuple[str, ...]) -> tuple[str, ...]:
    """Return the sites in worker assignment order.

    If all sites are named after hosts (`w1`, `w2`, ..., `server`), they are sorted by rank so that each host is placed
    at the site with the same name. Otherwise the order is unchanged.
    """
    hosts = [*(f"w{rank}" for rank in range(1, len(sites) + 1)), "server"]
    return tuple(sorted(sites, key=hosts.index)) if set(sites) <= set(hosts) else sites


def assign_round_robin(sites: tuple[str, ...], num_workers: int) -> dict[str, int]:
    """Distribute workers round-robin and return the number per site."""
    quotient, remainder = divmod(num_workers, len(sites))
    return {site: quotient + (index < remainder) for index, site in enumerate(sites)}


def place_hosts(backbone: Backbone, workers: Mapping[str, int], server: str, lan: Channel, name: str) -> Network:
    """Build a network from a backbone by adding hosts.

    Args:
        backbone: Sites and links.
        workers: Number of workers by site. Determines the order of sites and ranks; unlisted sites come last.
        server: Site of the parameter server.
        lan: Channel between each host and its router. Its rate, if set, overrides the backbone's host rates.
        name: Name of the network.
    """
    order = [*workers, *(site for site in backbone.sites if site not in workers)]
    sites, total = [], 0
    for site in order:
        first, total = total + 1, total + workers.get(site, 0)
        hosts = tuple(f"w{rank}" for rank in range(first, total + 1))
        up, down = (lan.rate, lan.rate) if lan.rate else backbone.host_rates.get(site, (None, None))
        hosts = ("server", *hosts) if site == server else hosts
        sites.append(Site(site, hosts, replace(lan, rate=down), None if up == down else up))
    names = tuple(f"w{rank}" for rank in range(1, total + 1))
    return Network(name, tuple(sites), backbone.links, names, "server", routes=backbone.routes)
