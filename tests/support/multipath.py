"""Networks with several equally short paths from host h1 at site a to host h2 at site b."""

from typing import Any

from testbed.spec.network.topology import Topology, parse_topology

DIAMOND = ("a x", "a y", "x b", "y b")
FAT_TREE = (
    "a u1", "a u2", "u1 c1", "u1 c2", "u2 c3", "u2 c4", "c1 d1", "c2 d1", "c3 d2", "c4 d2", "d1 b", "d2 b",
)  # fmt: skip
"""The links between two edge switches in different pods of a fat tree, through the cores c1 to c4."""


def make_section(pairs: tuple[str, ...], overrides: dict[str, dict] | None = None, **keys: Any) -> dict:
    """Return a `network` section with links of 10 Mbit/s and 1 ms, except for the keys in `overrides`."""
    sites = {"a": {"hosts": ["h1"]}, "b": {"hosts": ["h2"]}}
    links = []
    for pair in pairs:
        for site in pair.split():
            sites.setdefault(site, {"hosts": []})
        link = {"between": pair.split(), "bandwidth": "10 Mbit/s", "delay": "1 ms"}
        links.append(link | (overrides or {}).get(pair, {}))
    return {"sites": sites, "links": links, **keys}


def make_topology(pairs: tuple[str, ...], overrides: dict[str, dict] | None = None, **keys: Any) -> Topology:
    return parse_topology(make_section(pairs, overrides, **keys), [])
