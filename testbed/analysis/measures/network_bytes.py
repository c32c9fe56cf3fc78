"""Messages that cross the network, with the bytes that they stand for."""

from __future__ import annotations

import pandas as pd

from testbed.record.results import Results


def crossing(results: Results) -> pd.DataFrame:
    """Return the messages of all runs that cross the network; see `between_hosts`."""
    runs = list(results.specs.values())
    return between_hosts(results.messages, runs[0].workload.scale if runs else 1.0)


def between_hosts(messages: pd.DataFrame, scale: float) -> pd.DataFrame:
    """Leave out messages between nodes of one host, and undo the `scale` by which the others have shrunk."""
    kept = messages[hosts(messages["source"]) != hosts(messages["target"])]
    return kept if scale == 1 else kept.assign(bytes=kept["bytes"] / scale)


def hosts(nodes: pd.Series[str]) -> pd.Series[str]:
    """Return the host of each node, which is named after it, or `role@host` where it shares one."""
    return nodes.map({node: str(node).rpartition("@")[2] for node in nodes.unique()}).astype(object)
