"""Heat maps of the traffic matrix and of link utilisation over time."""

import math
from typing import Any

import numpy as np
import pandas as pd
from matplotlib.axes import Axes
from matplotlib.colors import Normalize
from matplotlib.ticker import PercentFormatter

from testbed.analysis.bottleneck.port_states import drop_repeated_readings
from testbed.analysis.comparison import Comparison
from testbed.analysis.figures.drawing import paper_layout as paper
from testbed.analysis.figures.drawing.fonts import escape_text, sanitise_text, shorten_site
from testbed.analysis.figures.drawing.link_rates import format_port_rates, get_port_rates
from testbed.analysis.figures.drawing.paper_layout import (
    CHAR_WIDTH,
    CMAP,
    LABEL_SIZE,
    PAGE_WIDTH,
    SMALL_SIZE,
    PaperFigure,
)
from testbed.analysis.figures.drawing.run_selection import analyse_run, format_run, get_run_spec
from testbed.analysis.figures.drawing.styles import BLACK, RED
from testbed.analysis.figures.drawing.worker_groups import group_workers
from testbed.analysis.measures.activity import sort_nodes
from testbed.analysis.measures.network_bytes import read_network_messages
from testbed.record.results import Results

MAX_PORTS = 24
"""Maximum number of ports shown, which keeps their labels legible."""
MATRIX_FRACTION = 0.75
"""Fraction of the panel width occupied by the matrix cells."""
MAX_COLUMNS = 400
"""Maximum number of heat map columns. Long runs have more samples than the figure has pixels."""


@escape_text
def plot_traffic(
    results: Results | Comparison, algorithm: str | None = None, seed: int | None = None, width: float = PAGE_WIDTH
) -> PaperFigure | None:
    """Plot the traffic matrix and port utilisation of the first matching run, or return None if it sent nothing.

    Raises:
        ValueError: If no finished run matches `algorithm` and `seed`.
    """
    comparison = analyse_run(results, algorithm, seed)
    if comparison is None or _read_transfers(comparison.results).empty:
        return None
    run = comparison.results
    sent, spec = compute_traffic_matrix(run, grouped=True), get_run_spec(run)
    usage = compute_utilisation(run)
    busiest = average_utilisation(usage).nlargest(MAX_PORTS).index
    visible = usage.loc[[port for port in usage.index if port in busiest]]
    notes = ["The matrix shows the total data sent between each pair of nodes"]
    nodes = [names for end in ("source", "target") for names in run.list_values("messages", end).values()]
    if set(sent.index).difference(*nodes):
        notes.append("workers are shown in groups")
    if len(visible):
        suffix = f", the {MAX_PORTS} busiest of {len(usage)}" if len(usage) > len(visible) else ""
        notes.append(f"utilisation is per link direction over time{suffix}")
    if len(changes := _select_changes(run, visible)) > 0:
        notes.append("red ticks mark link changes")
    rows, columns = max(len(sent), len(visible), 6), 2 if width == PAGE_WIDTH else 1
    height = 0.75 + 0.16 * rows if columns == 2 or visible.empty else 1.4 + 0.16 * (max(len(sent), 6) + len(visible))
    fig = paper.create_figure(comparison, _format_title(run, sent, visible), height, width, notes)
    if visible.empty:
        _draw_matrix(paper.add_panels(fig, 1, 1)[0], sent, width)
        return fig
    ratios = {"width_ratios": [1, 1.15]} if columns == 2 else {"height_ratios": [max(len(sent), 6), len(visible)]}
    matrix_axes, usage_axes = paper.add_panels(fig, 2, columns, **ratios)
    _draw_matrix(matrix_axes, sent, width / columns)
    peak = float(np.nanmax(visible.to_numpy(float))) or 1.0
    norm = Normalize(0, peak)
    _draw_utilisation(
        usage_axes, visible, changes, norm, format_port_rates(spec.network, list(visible.index), spec.workload.scale)
    )
    paper.add_colour_bar(fig, [usage_axes], norm, PercentFormatter(1.0, 0 if peak > 0.2 else None))
    return fig


def _read_transfers(run: Results) -> pd.DataFrame:
    (key,) = run.specs
    return read_network_messages(run, key)


def compute_traffic_matrix(run: Results, grouped: bool = False) -> pd.DataFrame:
    """Return a run's inter-host traffic in MB, with sources as rows and destinations as columns.

    If `grouped`, the workers of a large run are summed over the groups of `group_workers`.
    """
    messages, workers = _read_transfers(run), set(get_run_spec(run).network.workers)
    nodes = sort_nodes(run, {*messages["source"].unique(), *messages["target"].unique()})
    names = {node: node for node in nodes}
    names |= group_workers([node for node in nodes if node in workers]) if grouped else {}
    ends = [messages[end].map(names).astype(str) for end in ("source", "target")]
    totals, nodes = (
        messages.groupby(ends)["bytes"].sum().unstack(fill_value=0) / 1e6,
        list(dict.fromkeys(names.values())),
    )
    return totals.reindex(index=nodes, columns=nodes, fill_value=0.0)


def compute_utilisation(run: Results) -> pd.DataFrame:
    """Return a run's port utilisation, with a column per sampling interval labelled by its end time in seconds.

    If the engine did not record utilisation, it is derived from the byte counters and the link bandwidth.
    """
    links = run.links[~run.links["port"].str.endswith(" (openflow)")]  # exclude switch counters
    if links.empty:
        return pd.DataFrame()
    links = drop_repeated_readings(links)
    rates = get_port_rates(run, get_run_spec(run))
    if links["utilisation"].notna().any():
        recorded = links.pivot(index="port", columns="time", values="utilisation")
        recorded = recorded.iloc[:, 1:].dropna(how="all")  # there is no interval before the first reading
        wan_ports = [port for port in rates if port in recorded.index]
        return recorded.loc[wan_ports] if wan_ports else recorded
    if not rates:
        return pd.DataFrame()
    total_bits = 8 * links.pivot(index="port", columns="time", values="bytes")
    by_port, times = {}, total_bits.columns.to_numpy(float)
    increments = dict(zip(total_bits.index, np.diff(total_bits.to_numpy(float)), strict=True))
    for port, rate in rates.items():
        if (bits := increments.get(port)) is not None:
            capacity = np.diff(rate.integrate(times))
            by_port[port] = np.divide(bits, capacity, out=np.zeros_like(bits), where=capacity > 0)
    return pd.DataFrame.from_dict(by_port, orient="index", columns=total_bits.columns[1:])


def average_utilisation(usage: pd.DataFrame, start: float = 0.0, end: float = math.inf) -> pd.Series[float]:
    """Return each port's mean utilisation in a period, weighting each sampling interval by its overlap with it."""
    edges = np.append(0.0, usage.columns.to_numpy(float))
    overlaps = np.diff(edges.clip(start, end))
    return (usage * overlaps).sum(axis=1) / (usage.notna() * overlaps).sum(axis=1)


def _format_title(run: Results, sent: pd.DataFrame, usage: pd.DataFrame) -> str:
    """Describe the total traffic and the busiest port."""
    total = f"{format_run(run)}: {_format_value(float(sent.to_numpy().sum()))} MB sent"
    if usage.empty:
        return total
    means = average_utilisation(usage)
    return f"{total}; the busiest port was {means.idxmax()} at {means.max():.0%} utilisation"


def _draw_matrix(axes: Axes, sent: pd.DataFrame, width: float) -> None:
    """Draw the traffic matrix, annotating the cells if the values fit in a panel of `width` inches."""
    values = sent.to_numpy(float)
    maximum = values.max() or 1.0
    axes.imshow(np.where(values > 0, values, np.nan), cmap=CMAP, vmin=0, vmax=maximum, aspect="auto")
    longest = max(len(_format_value(value)) for value in values.ravel())
    if 72 * MATRIX_FRACTION * width / len(sent) > CHAR_WIDTH * SMALL_SIZE * (longest + 1):
        paper.set_title(axes, "Traffic (MB)")
        for (row, column), value in np.ndenumerate(values):
            if value > 0:
                colour = "white" if value > 0.55 * maximum else BLACK
                text = _format_value(value) if value > 0.01 * maximum else "~0"
                axes.text(column, row, text, ha="center", va="center", fontsize=SMALL_SIZE, color=colour)
    else:
        paper.set_title(axes, "Traffic", note=f"max {_format_value(maximum)} MB")
    names = paper.shorten_node_names(list(map(str, sent.index)))
    axes.set_xticks(range(len(sent)), names, rotation=90 if len(sent) > 6 else 0)
    axes.tick_params(labelbottom=True, labelleft=True)
    axes.set_yticks(range(len(sent)), names)
    axes.set_xlabel("Destination", fontsize=LABEL_SIZE)
    axes.set_ylabel("Source", fontsize=LABEL_SIZE)


def _format_value(value: float) -> str:
    """Format a value with two significant digits, or as an integer if it is at least 10."""
    return f"{value:,.0f}" if value >= 9.95 else f"{value:.2g}"


def _select_changes(run: Results, usage: pd.DataFrame) -> pd.DataFrame:
    """Return the link changes on the ports in `usage`, or an empty frame if there are too many to draw."""
    changes = run.changes[run.changes["port"].isin(usage.index) & (run.changes["time"] > 0.01)]
    return changes if len(changes) <= 20 * len(usage) else changes.iloc[:0]


def _draw_utilisation(
    axes: Axes, usage: pd.DataFrame, changes: pd.DataFrame, norm: Normalize, rates: dict[str, str]
) -> None:
    """Draw a utilisation row per port, with ticks at link changes."""
    paper.set_title(axes, "Link utilisation")
    times = usage.columns.to_numpy(float)
    group = np.arange(len(times)) * MAX_COLUMNS // max(MAX_COLUMNS, len(times))
    coarse = usage.T.groupby(group).mean().T
    edges = np.concatenate([[0.0], times[np.append(np.diff(group) > 0, True)]])
    style: dict[str, Any] = {"cmap": CMAP, "norm": norm, "rasterized": True}
    axes.pcolormesh(edges, np.arange(len(usage) + 1) - 0.5, coarse.to_numpy(float), **style)
    rows = {port: row for row, port in enumerate(usage.index)}
    heights = changes["port"].map(rows).to_numpy(float)
    if len(changes):
        axes.vlines(changes["time"], heights - 0.5, heights + 0.5, color=RED, linewidth=1)
    axes.set_ylim(len(usage) - 0.5, -0.5)
    labels = [sanitise_text(">".join(map(shorten_site, str(port).split(">"))) + rates[port]) for port in usage.index]
    axes.set_yticks(range(len(usage)), labels)
    axes.tick_params(labelleft=True)
    axes.set_xlabel("Time (s)", fontsize=LABEL_SIZE)
