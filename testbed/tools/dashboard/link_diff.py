"""Comparison of link settings between experiments, which may have different topologies."""

from collections.abc import Sequence

from testbed.analysis.quantities import MISSING
from testbed.network.model import Channel, Network
from testbed.network.scaling import scale_network
from testbed.record.spec_diff import align_site_names
from testbed.spec.parsing.key_aliases import PREFERRED_KEYS
from testbed.spec.parsing.units import DURATION, PERCENTAGE, RATE, SIZE, format_quantity
from testbed.spec.run import RunSpec

MAX_ROWS = 50
"""Maximum number of rows; further links are only counted."""
_QUANTITIES = {
    "rate": RATE,
    "rtt": DURATION,
    "delay": DURATION,
    "queue": SIZE,
    "loss": PERCENTAGE,
    "jitter": DURATION,
    "connection_bandwidth": RATE,
    "ecn_threshold": SIZE,
}


def diff_links(specs: Sequence[RunSpec]) -> dict[str, list[str]]:
    """Return table rows with a cell per run, with values at full scale.

    A property that is uniform within each network gets one row. Links that differ in any other way, or that some
    networks lack, get a row each.
    """
    networks = [scale_network(align_site_names(spec, specs[0]).network, 1 / spec.workload.scale) for spec in specs]
    links = [_index_links(network) for network in networks]
    is_symmetric = all(link.forward.delay == link.backward.delay for network in networks for link in network.links)
    fields = [field for field in (*_QUANTITIES, "qdisc", "ecn") if field != ("delay" if is_symmetric else "rtt")]
    rows, varying = {}, []
    for field in fields:
        values = [{_format(channel, field) for pair in index.values() for channel in pair} for index in links]
        if any(len(distinct) > 1 for distinct in values):
            varying.append(field)
        else:
            rows[f"network.links.{PREFERRED_KEYS.get(field, field)}"] = [
                min(distinct, default=MISSING) for distinct in values
            ]
    for ends in dict.fromkeys(ends for index in links for ends in index):
        cells = [_describe(index[ends], varying) if ends in index else MISSING for index in links]
        rows[f"link {ends[0]} to {ends[1]}"] = cells
    lans = [{site.name: site.lan for site in network.sites if site.lan != network.framing} for network in networks]
    for site in dict.fromkeys(site for index in lans for site in index):
        rows[f"LAN of {site}"] = [_describe([index[site]], fields) if site in index else MISSING for index in lans]
    differing = [(name, cells) for name, cells in rows.items() if len(set(cells)) > 1]
    if len(differing) > MAX_ROWS:
        differing[MAX_ROWS:] = [(f"{len(differing) - MAX_ROWS} more links", ["see spec.yaml"] * len(specs))]
    return dict(differing)


def _index_links(network: Network) -> dict[tuple[str, str], tuple[Channel, Channel]]:
    """Return both directions of each link, keyed by its sites in alphabetical order."""
    channels = {(link.a, link.b): (link.forward, link.backward) for link in network.links}
    return {(min(a, b), max(a, b)): pair if a < b else (pair[1], pair[0]) for (a, b), pair in channels.items()}


def _describe(directions: Sequence[Channel], fields: Sequence[str]) -> str:
    """Format the `fields` that are set, such as "bandwidth 5 Mbit/s (reverse: 50 Mbit/s), rtt 20 ms"."""
    parts = []
    for field in fields:
        forward, backward = _format(directions[0], field), _format(directions[-1], field)
        key = PREFERRED_KEYS.get(field, field)
        if forward != backward:
            parts.append(f"{key} {forward} (reverse: {backward})")
        elif forward != _format(Channel(), field):
            parts.append(f"{key} {forward}")
    return ", ".join(parts) or "present"


def _format(channel: Channel, field: str) -> str:
    value = 2 * channel.delay if field == "rtt" else getattr(channel, field)
    if value is None:
        return "unlimited" if field == "rate" else "default"
    return format_quantity(float(f"{value:.9g}"), _QUANTITIES[field]) if field in _QUANTITIES else str(value)
