"""Links that events slowed down, as earlier versions found them; see `analysis.measures.validity.disturbances`."""

from __future__ import annotations

import math

import pandas as pd

from testbed.network.model import Network

DATA_PACKET = 500
"""Mean bytes per packet above which a link carries more than acknowledgements and control messages."""


def find_slowed_links(network: Network, changes: pd.DataFrame, end: float) -> set[tuple[str, str]]:
    """Return the ends of the links whose bandwidth was below its initial value at some time before `end`."""
    is_relevant = (changes["time"] < end) & (changes["loss"] < 1)  # nothing can cross a link that is down
    min_rates = changes[is_relevant].groupby("port", observed=True)["rate"].min().to_dict()
    slowed = set()
    for link in network.links:
        for source, target in ((link.a, link.b), (link.b, link.a)):
            initial_rate = link.channel(source).rate or math.inf
            if min_rates.get(f"{source}>{target}", math.inf) < initial_rate:
                slowed.add((link.a, link.b))
    return slowed


def carries_models(counters: pd.DataFrame, link: tuple[str, str], model_bytes: float) -> bool:
    """Return whether a link may have carried models, judging by the size of its packets in each sampling interval.

    Counters need no routes, and include transfers that never finish. If `model_bytes` is 0, any traffic counts.
    """
    min_packet = min(DATA_PACKET, model_bytes / 4)
    ports = counters[counters["port"].isin([">".join(link), ">".join(reversed(link))])]
    if ports.empty:
        return True
    sent = ports.groupby("port", observed=True)[["bytes", "packets"]].diff()
    return bool((sent["bytes"] > min_packet * sent["packets"]).any())
