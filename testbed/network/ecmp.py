"""The next-hop tables of equal-cost multipath routing (ECMP).

A router hashes the addresses and ports of a packet, and divides the range of hashes evenly among the entries of its
table (RFC 2992). All routers in one kernel compute the same hash. With one entry per next hop, the flows that take the
first hop at one router would therefore also take the first at the next, and half the core of a fat tree with four
ports per switch would stay idle. To avoid this polarisation, a router repeats its next hops within each interval of
hashes that an earlier router has told apart.
"""

import math
from graphlib import TopologicalSorter
from random import Random

from testbed.network.model import Network
from testbed.network.routes import find_next_hops

MAX_TABLE_SIZE = 128
"""Number of entries beyond which a table is shuffled instead of extended, which divides flows less evenly."""


def build_next_hop_tables(network: Network, target: str) -> dict[str, list[str]]:
    """Return each other site's table for packets to site `target`. It has one entry if there is no choice."""
    next_hops = {site.name: find_next_hops(network, site.name, target) for site in network.sites}
    nearest_first = list(TopologicalSorter(next_hops).static_order())
    num_intervals = dict.fromkeys(next_hops, 1)  # into which earlier routers have divided the hashes
    tables = {}
    for site in reversed(nearest_first):
        if site == target:
            continue
        hops = list(next_hops[site])
        size = num_intervals[site] * len(hops)
        if len(hops) == 1:
            tables[site] = hops
        elif size <= MAX_TABLE_SIZE:
            tables[site] = hops * num_intervals[site]
        else:
            tables[site] = hops * max(1, MAX_TABLE_SIZE // len(hops))
            Random(len(tables)).shuffle(tables[site])
        for hop in hops:
            num_intervals[hop] = math.lcm(num_intervals[hop], size)
    return tables
