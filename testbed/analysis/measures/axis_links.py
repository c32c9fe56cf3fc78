"""The axes of a sweep that vary a single link."""

from __future__ import annotations

from collections.abc import Mapping, Sequence

from testbed.network.model import Network
from testbed.record.results import Results
from testbed.spec.network.links import ChannelSection


def find_axis_links(configs: Sequence[tuple[Mapping[str, str], Results]]) -> dict[str, str]:
    """Return the name of the link for each axis, such as `bandwidth`, that varies a property of only one of several."""
    networks = [(values, next(iter(results.specs.values())).network) for values, results in configs if results.specs]
    if not networks:
        return {}
    (first_values, first), *others = networks
    names = {}
    for axis in first_values:
        if axis.rpartition(".")[2] not in ChannelSection._map_keys() or len(first.links) < 2:
            continue
        changed: set[str] = set()
        for values, network in others:
            if {**values, axis: first_values[axis]} == first_values:  # only this axis differs
                changed.update(_list_changed_links(first, network))
        if len(changed) == 1:
            names[axis] = changed.pop()
    return names


def _list_changed_links(first: Network, second: Network) -> list[str]:
    return [f"{link.a}\N{EN DASH}{link.b}" for link in set(first.links) ^ set(second.links)]
