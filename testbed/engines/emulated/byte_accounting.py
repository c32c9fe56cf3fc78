"""Compare after a run what nodes sent as messages, what TCP sent for them, and what the ports carried.

A port carries every packet, headers included, of each connection whose path crosses it. What its queue dropped was sent
by TCP but never left the port.
"""

from __future__ import annotations

import math
from collections.abc import Iterable, Mapping
from itertools import pairwise
from typing import Any

from testbed.network.routes import site_paths
from testbed.spec.run import RunSpec

HEADERS = 66
"""bytes of Ethernet, IPv4 and TCP with timestamps around a segment."""
SEGMENT = 1448
"""bytes of payload in a full frame."""
SHARE, BYTES = 0.005, 10_000
"""Share and bytes by which a port may differ from what TCP counted, besides what was still in flight at the end and
what was retransmitted because a queue had dropped it."""

READING_GAP = 0.1
"""seconds that may pass, in real time, between the last readings of the nodes and of the ports."""

Row = Mapping[str, Any]


def reconcile(
    run: RunSpec, hosts: Mapping[str, str], connections: Iterable[Row], messages: Iterable[Row], links: Iterable[Row]
) -> dict[str, Any]:
    """Return the three totals, and a comparison for each WAN port. `hosts` maps nodes to hosts.

    Rows are those of the tables `connections`, `messages` and `links`. With background traffic a port may carry more.
    Ports are not compared where links lose packets, or where a controller has rerouted them.
    """
    network = run.network
    paths, sites = site_paths(network), {host: site.name for site in network.sites for host in site.hosts}
    channels = {port: channel for link in network.links for port, channel in link.ports.items()}
    expected, dropped, sent, again = dict.fromkeys(channels, 0), dict.fromkeys(channels, 0), 0, 0
    for row in connections:
        sent, again = sent + row["bytes"], again + row["again"]
        for site, next_site in pairwise(paths[sites[hosts[row["node"]]]][sites[hosts[row["peer"]]]]):
            expected[f"{site}>{next_site}"] += row["bytes"] + HEADERS * row["segments"]
            dropped[f"{site}>{next_site}"] += math.ceil(row["again"] * (1 + HEADERS / SEGMENT))
    states = [*network.links, *(change.link for change in run.changes)]
    rerouted = network.forwarding == "sdn" and bool(run.changes)
    comparable = not rerouted and not any(link.forward.loss or link.backward.loss for link in states)
    last = {row["port"]: row for row in sorted(links, key=lambda row: float(row["time"]))}
    gap = READING_GAP if run.engine == "live" else 0.0
    ports = []
    for port, size in expected.items():
        wire, channel = last[port]["bytes"], channels[port]
        slack = last[port]["queue"] + (channel.rate or 0.0) * (channel.delay + gap) / 8 + BYTES + SHARE * size
        agree = size - slack - dropped[port] <= wire and (bool(run.traffic) or wire <= size + slack)
        ports.append({"port": port, "tcp": size, "wire": wire, "agree": agree if comparable else None})
    return {"messages": sum(row["bytes"] for row in messages), "tcp": sent, "sent_again": again, "ports": ports}
