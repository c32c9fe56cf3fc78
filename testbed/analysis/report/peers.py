"""Planned and observed peer selection, against link speed and by pair of workers."""

import math

import pandas as pd
import plotly.graph_objects as go

from testbed.analysis.comparison import Comparison
from testbed.analysis.figures.drawing.run_selection import format_run, select_run
from testbed.analysis.figures.drawing.styles import CONTROL_GREY
from testbed.analysis.figures.slow_pulls import measure_slow_pulls
from testbed.analysis.measures.peer_selection import POLICY_METRIC, SELECTIONS, count_pulls, list_planning_algorithms
from testbed.analysis.report.heatmaps import plot_heatmap
from testbed.analysis.report.plotly_helpers import MAX_ROWS, Chart, build_figure, get_line_styles
from testbed.analysis.text.formatting import capitalise
from testbed.analysis.text.network import format_rate
from testbed.record.results import Results

MAX_GROUPS = 6
"""Number of bandwidths above which similar ones are grouped."""


def plot_peer_selection(comparison: Comparison) -> list[Chart]:
    """Plot the pulls of each algorithm that plans them."""
    results, charts = comparison.results, []
    for index, label in enumerate(list_planning_algorithms(results)):
        if (pulls := count_pulls(results, label)).empty:
            continue
        name, shares = comparison.display_names[label], _group_by_bandwidth(pulls)
        colour, _ = get_line_styles(results)[label]
        outline = {"color": "rgba(0,0,0,0)", "line": {"color": colour, "width": 2}}  # legends ignore opacity
        markers = {"color": CONTROL_GREY}, outline, {"color": colour}
        traces = [
            go.Bar(x=shares.index, y=shares[column].to_numpy(), name=column, marker=marker, hovertemplate="%{y:.1%}")
            for column, marker in zip(SELECTIONS, markers, strict=True)
        ]
        figure = build_figure(
            traces, 300, showlegend=True, legend={"orientation": "h", "y": 1, "yanchor": "bottom"},
            xaxis={"title": {"text": "Bandwidth of the path to the peer"}, "type": "category", "automargin": True},
            yaxis={"title": {"text": "Fraction of pulls"}, "tickformat": ".0%", "automargin": True},
        )  # fmt: skip
        has_policy = any(name == label for name, _ in results.list_noted(POLICY_METRIC))
        note = _describe_shares(shares, select_run(results, label))
        if not has_policy:
            note += " No policy was issued, so the plan is uniform."
        charts.append(Chart(f"peers-{index}", f"{name}: peer selection by link speed", figure, note))
        workers = next(iter(results.specs.values())).network.workers
        if len(workers) <= MAX_ROWS:
            charts += _plot_pairs(pulls, list(workers), name, f"peers-{index}")
    return charts


def _group_by_bandwidth(pulls: pd.DataFrame) -> pd.DataFrame:
    """Return the fraction of pulls for each bandwidth or range of bandwidths, slowest first."""

    def format_group(rates: list[float]) -> str:
        ends = ["unlimited" if math.isinf(rate) else format_rate(rate) if rate else "down" for rate in rates]
        return " to<br>".join(dict.fromkeys([ends[0], ends[-1]]))

    totals = pulls.groupby("bandwidth")[list(SELECTIONS)].sum()
    groups = [totals.loc[rates] for rates in _split_rates(list(totals.index))]
    sums = pd.DataFrame([group.sum() for group in groups], [format_group(list(group.index)) for group in groups])
    return sums.groupby(level=0, sort=False).sum().div(float(totals["observed"].sum()))


def _split_rates(rates: list[float]) -> list[list[float]]:
    """Split ascending bandwidths into at most `MAX_GROUPS` groups, each of which spans as small a ratio as possible."""
    max_ratio = 1.0
    while True:
        groups: list[list[float]] = []
        for rate in rates:
            if groups and rate <= max_ratio * groups[-1][0]:
                groups[-1].append(rate)
            else:
                groups.append([rate])
        if len(groups) <= MAX_GROUPS:
            return groups
        max_ratio *= 1.1


def _describe_shares(shares: pd.DataFrame, run: Results | None) -> str:
    if len(shares) == 1:
        return "All paths have the same bandwidth."
    text = "The bars count the pulls of all seeds."
    if run is not None and (pulls := measure_slow_pulls(run)):
        text += f" {format_run(run)}: {pulls}. {capitalise(pulls.describe_scope())}."
    return text


def _plot_pairs(pulls: pd.DataFrame, workers: list[str], name: str, prefix: str) -> list[Chart]:
    tables = {column: pulls.groupby(["worker", "peer"])[column].sum().unstack() for column in SELECTIONS[1:]}
    tables = {column: (100 * table.div(table.sum(axis=1), axis=0)).round() for column, table in tables.items()}
    charts, maximum = [], max(table.max().max() for table in tables.values())
    for column, table in tables.items():
        figure = plot_heatmap(table.reindex(workers, columns=workers), "%{y} from %{x}: %{z}%<extra></extra>")
        note = "Percent of each worker's pulls (row) from each peer (column), over all seeds."
        charts.append(
            Chart(f"{prefix}-{column}", f"{name}: {column} pulls", figure.update_traces(zmax=maximum), note, False)
        )
    return charts
