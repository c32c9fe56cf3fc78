"""Published networks from the package topohub: the Internet Topology Zoo, SNDlib, CAIDA, and synthetic ones."""

from __future__ import annotations

from functools import cache
from importlib import resources

import topohub

from testbed.network.backbone import Backbone
from testbed.network.model import Channel, Link
from testbed.spec.importers.site_names import numbered, other_names, tidy
from testbed.spec.parsing.diagnostics import nearest, shown

SECONDS_PER_KM = 4.9e-6
"""one way; light in fibre, with a refractive index of 1.47."""


@cache
def hub_names() -> tuple[str, ...]:
    """Every network in the installed package, like "topozoo/Abilene"."""
    names, folders = [], [("", resources.files(topohub) / "data")]
    while folders:
        prefix, folder = folders.pop()
        for entry in folder.iterdir():
            if entry.is_dir():
                folders.append((f"{prefix}{entry.name}/", entry))
            elif entry.name.endswith(".json"):
                names.append(prefix + entry.name.removesuffix(".json"))
    return tuple(sorted(names))


def looks_like_topohub(name: object) -> bool:
    """Whether a name has a prefix of topohub's, even if there is no such network: "topozoo/Abilen"."""
    if not isinstance(name, str) or "/" not in name:
        return False
    return name.partition("/")[0] in {known.partition("/")[0] for known in hub_names()}


def from_topohub(name: str) -> Backbone:
    """The network of that name, without rates, which topohub does not have; ValueError if there is none."""
    if name not in hub_names():
        meant = nearest(name, hub_names()) or nearest(f"topozoo/{name}", hub_names())
        guess = f'did you mean "{meant}"?' if meant else 'names are like "topozoo/Abilene" or "sndlib/polska".'
        raise ValueError(f"{shown(name)} is not a topohub network; {guess} All are listed on www.topohub.org.")
    data = topohub.get(name)
    nodes = {node["id"]: node for node in data["nodes"]}
    words = [tidy(node.get("name") or f"site{identity}") for identity, node in nodes.items()]
    names = numbered(words)
    sites = dict(zip(nodes, names, strict=True))
    links = []
    for edge in data["edges"]:
        channel = Channel(delay=SECONDS_PER_KM * edge["dist"])
        links.append(Link(sites[edge["source"]], sites[edge["target"]], channel, channel))
    # topohub gives longitude first
    places = {site: (nodes[identity]["pos"][1], nodes[identity]["pos"][0]) for identity, site in sites.items()}
    return Backbone(name.replace("/", "-"), names, tuple(links), places, others=other_names(words, names))
