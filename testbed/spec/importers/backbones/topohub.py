"""Importer for the topohub package: Internet Topology Zoo, SNDlib, CAIDA and synthetic networks."""

from functools import cache
from importlib import resources

import topohub

from testbed.network.backbone import Backbone
from testbed.network.model import Channel, Link
from testbed.spec.parsing.diagnostics import find_closest, quote
from testbed.spec.parsing.site_names import clean_name, make_unique

SECONDS_PER_KM = 4.9e-6
"""One-way propagation delay in fibre with a refractive index of 1.47."""


@cache
def list_topohub_names() -> tuple[str, ...]:
    """Return the names of all topohub networks, such as "topozoo/Abilene"."""
    names, stack = [], [("", resources.files(topohub) / "data")]
    while stack:
        prefix, directory = stack.pop()
        for entry in directory.iterdir():
            if entry.is_dir():
                stack.append((f"{prefix}{entry.name}/", entry))
            elif entry.name.endswith(".json"):
                names.append(prefix + entry.name.removesuffix(".json"))
    return tuple(sorted(names))


def load_topohub(name: str) -> Backbone:
    """Load a topohub network. Its links have delays but no bandwidths.

    Raises:
        ValueError: If there is no such network.
    """
    if name not in list_topohub_names():
        closest = find_closest(name, list_topohub_names()) or find_closest(f"topozoo/{name}", list_topohub_names())
        hint = f'did you mean "{closest}"?' if closest else 'use e.g. "topozoo/Abilene" or "sndlib/polska".'
        raise ValueError(f"{quote(name)} is not a topohub network; {hint} See www.topohub.org for the full list.")
    data = topohub.get(name)
    nodes = {node["id"]: node for node in data["nodes"]}
    labels = [clean_name(node.get("name") or f"site{node_id}") for node_id, node in nodes.items()]
    names = make_unique(labels)
    sites = dict(zip(nodes, names, strict=True))
    links = []
    for edge in data["edges"]:
        channel = Channel(delay=SECONDS_PER_KM * edge["dist"])
        links.append(Link(sites[edge["source"]], sites[edge["target"]], channel, channel))
    # topohub gives longitude first
    coords = {site: (nodes[node_id]["pos"][1], nodes[node_id]["pos"][0]) for node_id, site in sites.items()}
    return Backbone(name.replace("/", "-"), names, tuple(links), coords)
