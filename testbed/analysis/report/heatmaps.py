"""Heatmaps of traffic between nodes, link utilisation and class distribution."""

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
"""Maximum number of time bins in the utilisation heatmap."""
MOST_NUMBERS = 12
"""Maximum number of columns for which cells are annotated with their value."""
SCALE = [[0, "rgba(0, 114, 178, 0.04)"], [1, "rgba(0, 114, 178, 1)"]]
"""Colour scale that is legible in both light and dark mode."""


def traffic_map(results: Results, label: str) -> go.Figure | None:
    """Plot the traffic matrix of the busiest nodes in MB per run, averaged over seeds.

    Returns None if all messages involve the same node, such as a parameter server; the network map covers that case.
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
    hosts = next(run.network.hosts for (name, _), run in results.specs.items() if name == label)
    busiest = set(total.nlargest(MOST_ROWS).index)
    names = [host for host in hosts if host in busiest] + sorted(busiest - set(hosts))
    table = sent.unstack("target").reindex(index=names, columns=names)
    return _plot_heatmap(table, "%{y} to %{x}: %{z:,.1f} MB<extra></extra>", "MB")


def link_map(utilisation: pd.DataFrame, network: Network) -> go.Figure | None:
    """Plot the utilisation of each link direction over time."""
    if utilisation.empty:
        return None
    times = utilisation.columns.to_numpy(float)
    width = max(1.0, float(np.ceil(times.max() / MOST_MOMENTS)))
    table = utilisation.T.groupby(np.floor(times / width) * width).mean().T
    busiest = set(table.mean(axis=1).nlargest(MOST_ROWS).index)
    # List downlinks before uplinks.
    names = {port: port_in_words(network, port) for port in table.index if port in busiest}
    order = sorted(names, key=lambda port: names[port].startswith("from "))
    table = table.loc[order].rename(index=names)
    hover = "%{y}: %{z:.1%} utilised<br>from %{x:,.0f} s<extra></extra>"
    return _plot_heatmap(table, hover, "", xaxis={"title": {"text": "time (s)"}}, percent=True)


def port_in_words(network: Network, port: str) -> str:
    """Label a link direction by its leaf hosts ("to w3"), or else by its sites ("a > b")."""
    source, _, target = port.partition(">")
    hosts = leaf_hosts(network)
    if (source in hosts) == (target in hosts):
        return f"{source} > {target}"
    return f"from {hosts[source]}" if source in hosts else f"to {hosts[target]}"


def holdings_chart(results: Results) -> Chart | None:
    """Plot the class counts of each worker in the first finished run. Return None for IID data."""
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
    figure = _plot_heatmap(table, "%{x}, %{y}: %{z:,}<extra></extra>", "samples")
    note = " Other seeds partition differently." if results.done["seed"].nunique() > 1 else ""
    return Chart("classes", "Training data per worker", figure, f"Samples per class, seed {seed}.{note} {skew}")


def _plot_heatmap(table: pd.DataFrame, hover: str, unit: str, percent: bool = False, **layout: Any) -> go.Figure:
    """Plot a heatmap with the first row at the top. If `percent` is set, values are shown as percentages."""
    z_max = float(np.nanmax(table.to_numpy(float))) or 1.0
    numeric = pd.api.types.is_numeric_dtype(table.columns)
    columns = table.columns.to_numpy(float) if numeric else [escaped(str(name)) for name in table.columns]
    fmt = {"tickformat": ".0%" if z_max > 0.05 else ".1%"} if percent else {}
    bar = {"thickness": 8, "title": {"text": unit, "side": "top"}, "outlinewidth": 0, "nticks": 5, **fmt}
    annotations = {} if numeric or len(columns) > MOST_NUMBERS else {"texttemplate": "%{z:,.3~r}"}
    trace = go.Heatmap(
        z=table.to_numpy(np.float32), x=columns, y=[escaped(str(name)) for name in table.index], zmin=0, zmax=z_max,
        colorscale=SCALE, colorbar=bar, hovertemplate=hover, xgap=0 if numeric else 1, ygap=1, **annotations,
    )  # fmt: skip
    y_axis: dict[str, Any] = {"automargin": True, "autorange": "reversed", "showgrid": False, "ticksuffix": " "}
    layout["yaxis"] = {**y_axis, **layout.get("yaxis", {})}
    layout["xaxis"] = {"automargin": True, "showgrid": False, **layout.get("xaxis", {})}
    margin = {"l": 12, "r": 0, "t": 12, "b": 44}
    return chart([trace], 110 + len(table) * (18 if numeric else 24), margin=margin, **layout)
