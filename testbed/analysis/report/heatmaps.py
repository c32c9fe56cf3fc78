"""Heat maps: traffic between nodes and utilisation of links for one algorithm, and classes held by each worker."""

from __future__ import annotations

from typing import Any

import numpy as np
import pandas as pd
import plotly.graph_objects as go

from testbed.analysis.figures.link_rates import leaf_hosts
from testbed.analysis.measures.label_skew import skew_in_words
from testbed.analysis.measures.network_bytes import crossing
from testbed.analysis.report.plotly_helpers import MOST_ROWS, Chart, chart, escaped
from testbed.network.model import Network
from testbed.record.results import Results

MOST_MOMENTS = 150
"""columns of the map of links; each is a mean over its interval."""
MOST_NUMBERS = 12
"""columns up to which cells are wide enough for a number."""
SCALE = [[0, "rgba(0, 114, 178, 0.04)"], [1, "rgba(0, 114, 178, 1)"]]
"""colours that work on a light and on a dark page."""


def traffic_map(results: Results, label: str) -> go.Figure | None:
    """Draw megabytes per run between every two nodes, mean over seeds; only the busiest nodes if there are many.

    None where one node, such as the server, is at one end of every message: the map of the network says it.
    """
    messages = crossing(results)
    messages = messages[messages["algorithm"] == label]
    if messages.empty:
        return None
    seeds = (results.done["algorithm"] == label).sum()
    sent = messages.groupby(["source", "target"], observed=True)["bytes"].sum() / 1e6 / seeds
    if set.intersection(*(set(pair) for pair in sent.index)):
        return None
    senders, receivers = (sent.groupby(end, observed=True).sum() for end in ("source", "target"))
    total = senders.add(receivers, fill_value=0)
    known = next(run.network.hosts for (name, _), run in results.specs.items() if name == label)
    kept = set(total.nlargest(MOST_ROWS).index)
    names = [host for host in known if host in kept] + sorted(kept - set(known))
    table = sent.unstack("target").reindex(index=names, columns=names)
    return _map(table, "%{y} to %{x}: %{z:,.1f} MB<extra></extra>", "MB")


def link_map(used: pd.DataFrame, network: Network) -> go.Figure | None:
    """Draw the utilisation of each direction of a link over time."""
    if used.empty:
        return None
    times = used.columns.to_numpy(float)
    width = max(1.0, float(np.ceil(times.max() / MOST_MOMENTS)))
    table = used.T.groupby(np.floor(times / width) * width).mean().T
    kept = set(table.mean(axis=1).nlargest(MOST_ROWS).index)
    # What leaves the sites with workers stands below what reaches them.
    names = {port: port_in_words(network, port) for port in table.index if port in kept}
    order = sorted(names, key=lambda port: names[port].startswith("from "))
    table = table.loc[order].rename(index=names)
    words = "%{y}: %{z:.1%} utilised<br>from %{x:,.0f} s<extra></extra>"
    return _map(table, words, "", xaxis={"title": {"text": "time (s)"}}, share=True)


def port_in_words(network: Network, port: str) -> str:
    """Name one direction of a link by the hosts behind it, "to w3", or else by both sites, "a > b"."""
    source, _, target = port.partition(">")
    hosts = leaf_hosts(network)
    if (source in hosts) == (target in hosts):
        return f"{source} > {target}"
    return f"from {hosts[source]}" if source in hosts else f"to {hosts[target]}"


def holdings_chart(results: Results) -> Chart | None:
    """Draw samples of every class that each worker holds. The first finished run stands for all with its seed.

    None where all workers hold the same mixture.
    """
    rows = results.classes
    if rows.empty or all(run.workload.partition == "iid" for run in results.specs.values()):
        return None
    label, seed = rows[["algorithm", "seed"]].iloc[0]
    rows = rows[(rows["algorithm"] == label) & (rows["seed"] == seed)]
    run = results.specs[label, seed]
    table = (
        rows.pivot(index="label", columns="node", values="samples").reindex(columns=list(run.network.workers)).fillna(0)
    )
    skew = skew_in_words(table, run.workload.partition)
    if len(table) > MOST_ROWS:
        table = table.loc[table.sum(axis=1).nlargest(MOST_ROWS).index].sort_index()
    table.index = pd.Index([f"class {name}" if len(table) > 1 else "samples" for name in table.index])
    figure = _map(table, "%{x} holds %{z:,} of %{y}<extra></extra>", "samples")
    others = " Other seeds partition differently." if results.done["seed"].nunique() > 1 else ""
    return Chart(
        "holdings", "Training data of each worker", figure, f"Samples of each class, seed {seed}.{others} {skew}"
    )


def _map(table: pd.DataFrame, words: str, what: str, share: bool = False, **layout: Any) -> go.Figure:
    """Draw a heat map, first row at the top, with numbers in it where there is room; `share` marks percentages."""
    full = float(np.nanmax(table.to_numpy(float))) or 1.0
    numeric = pd.api.types.is_numeric_dtype(table.columns)
    columns = table.columns.to_numpy(float) if numeric else [escaped(str(name)) for name in table.columns]
    form = {"tickformat": ".0%" if full > 0.05 else ".1%"} if share else {}
    bar = {"thickness": 8, "title": {"text": what, "side": "top"}, "outlinewidth": 0, "nticks": 5, **form}
    numbers = {} if numeric or len(columns) > MOST_NUMBERS else {"texttemplate": "%{z:,.3~r}"}
    trace = go.Heatmap(
        z=table.to_numpy(np.float32), x=columns, y=[escaped(str(name)) for name in table.index], zmin=0, zmax=full,
        colorscale=SCALE, colorbar=bar, hovertemplate=words, xgap=0 if numeric else 1, ygap=1, **numbers,
    )  # fmt: skip
    sides: dict[str, Any] = {"automargin": True, "autorange": "reversed", "showgrid": False, "ticksuffix": " "}
    layout["yaxis"] = {**sides, **layout.get("yaxis", {})}
    layout["xaxis"] = {"automargin": True, "showgrid": False, **layout.get("xaxis", {})}
    margin = {"l": 12, "r": 0, "t": 12, "b": 44}
    return chart([trace], 110 + len(table) * (18 if numeric else 24), margin=margin, **layout)
