"""Built-in topologies.

Unless stated otherwise, the uplink points towards the parameter server and the downlink away from it.
"""

from collections.abc import Iterable, Sequence
from dataclasses import replace
from itertools import combinations

from testbed.network.model import Channel, Link, Network, Site

ChannelPair = tuple[Channel, Channel]
"""The (uplink, downlink) channels of a link."""


UNSHAPED = Channel()


def star(links: Sequence[ChannelPair], lan: Channel = UNSHAPED, name: str = "star") -> Network:
    """Build a star with the server at site `hub` and one site per worker.

    Worker `w<i>` (1-based) is at `site<i>`, which `links[i - 1]` connects to the hub.
    """
    workers = tuple(f"w{i}" for i in range(1, len(links) + 1))
    sites = tuple(Site(f"site{i}", (host,), lan) for i, host in enumerate(workers, 1))
    spokes = tuple(Link(site.name, "hub", up, down) for site, (up, down) in zip(sites, links, strict=True))
    return Network(name, (Site("hub", ("server",), lan), *sites), spokes, workers, "server")


def two_racks(workers: int, lan: Channel, link: ChannelPair, name: str = "two-racks") -> Network:
    """Build two racks connected by one link.

    `rack-a` contains the server and half of the workers, rounded up; `rack-b` contains the rest.
    """
    names = tuple(f"w{i}" for i in range(1, workers + 1))
    half = (workers + 1) // 2
    racks = (Site("rack-a", ("server", *names[:half]), lan), Site("rack-b", names[half:], lan))
    return Network(name, racks, (Link("rack-b", "rack-a", *link),), names, "server")


def ring(workers: int, lan: Channel, link: ChannelPair, name: str = "ring") -> Network:
    """Build a ring with worker `w<i>` at `site<i>` and the server at `site1`. Uplinks point to the next site."""
    sites = _build_sites(workers, lan)
    pairs = zip(sites, [*sites[1:], sites[0]], strict=True)
    return _connect(name, sites, pairs, link)


def mesh(workers: int, lan: Channel, link: ChannelPair, name: str = "mesh") -> Network:
    """Build a full mesh with direct routes and hosts placed as in a ring. Uplinks point to the higher-numbered site."""
    sites = _build_sites(workers, lan)
    return replace(_connect(name, sites, combinations(sites, 2), link), routes="fewest-links")


def _build_sites(num_workers: int, lan: Channel) -> tuple[Site, ...]:
    """Build one site per worker, with the server at the first."""
    return tuple(Site(f"site{i}", (f"w{i}",) if i > 1 else ("server", "w1"), lan) for i in range(1, num_workers + 1))


def _connect(name: str, sites: tuple[Site, ...], pairs: Iterable[tuple[Site, Site]], link: ChannelPair) -> Network:
    """Build a network that connects all `pairs` with identical links."""
    links = tuple(Link(a.name, b.name, *link) for a, b in pairs)
    return Network(name, sites, links, tuple(site.hosts[-1] for site in sites), "server")
