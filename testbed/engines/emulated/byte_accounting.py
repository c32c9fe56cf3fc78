"""Post-run comparison of the bytes counted by the application, by TCP and by the WAN ports.

A port counts every packet, including headers, of each connection that crosses it. Packets dropped by its queue are
counted by TCP but not by the port.
"""

import math
from collections.abc import Iterable, Mapping
from itertools import pairwise
from typing import Any

from testbed.network.dynamics import may_reroute
from testbed.network.routes import find_site_paths
from testbed.spec.engines import ENGINES
from testbed.spec.run import RunSpec

HEADER_BYTES = 66
"""Bytes of Ethernet, IPv4 and TCP headers per segment, including timestamps."""
REL_TOL, ABS_TOL = 0.005, 10_000
"""Allowed mismatch as a fraction and in bytes, in addition to in-flight data and retransmissions after queue drops."""

MAX_READ_SKEW = 0.1
"""Maximum seconds between the final node and port readings of a real-time run."""

Row = Mapping[str, Any]


def reconcile(
    run: RunSpec, hosts: Mapping[str, str], connections: Iterable[Row], messages: Iterable[Row], links: Iterable[Row]
) -> dict[str, Any]:
    """Return the message, TCP and retransmission totals, and a comparison for each WAN port.

    `hosts` maps nodes to hosts, and the rows come from the tables of the same names. Background traffic may add to a
    port's count. Ports are not compared if links have packet loss, or ECMP or a controller may have rerouted flows.
    """
    network = run.network
    paths, sites = find_site_paths(network), {host: site.name for site in network.sites for host in site.hosts}
    channels = {port: channel for link in network.links for port, channel in link.ports.items()}
    expected, dropped, sent, retransmitted = dict.fromkeys(channels, 0), dict.fromkeys(channels, 0), 0, 0
    overhead = network.framing.overhead
    for row in connections:
        sent, retransmitted = sent + row["bytes"], retransmitted + row["again"]
        for site, next_site in pairwise(paths[sites[hosts[row["node"]]]][sites[hosts[row["peer"]]]]):
            expected[f"{site}>{next_site}"] += row["bytes"] + HEADER_BYTES * row["segments"]
            dropped[f"{site}>{next_site}"] += math.ceil(row["again"] * overhead)
    states = [*network.links, *(change.link for change in run.changes)]
    rerouted = network.controller is not None or network.has_unknown_routes or may_reroute(network, run.events)
    comparable = not rerouted and not any(link.forward.loss or link.backward.loss for link in states)
    last_rows = {row["port"]: row for row in sorted(links, key=lambda row: float(row["time"]))}
    skew = MAX_READ_SKEW if ENGINES[run.engine].real_time else 0.0
    ports = []
    for port, size in expected.items():
        wire_bytes, channel = last_rows[port]["bytes"], channels[port]
        slack = last_rows[port]["queue"] + (channel.rate or 0.0) * (channel.delay + skew) / 8 + ABS_TOL + REL_TOL * size
        matches = size - slack - dropped[port] <= wire_bytes and (bool(run.traffic) or wire_bytes <= size + slack)
        ports.append({"port": port, "tcp": size, "wire": wire_bytes, "agree": matches if comparable else None})
    return {"messages": sum(row["bytes"] for row in messages), "tcp": sent, "sent_again": retransmitted, "ports": ports}
