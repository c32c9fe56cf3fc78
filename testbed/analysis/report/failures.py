"""Outages, stalls and update shares in the report's charts."""

from typing import Any

import numpy as np
import pandas as pd
import plotly.graph_objects as go

from testbed.analysis.figures.drawing.styles import CONTROL_GREY
from testbed.analysis.measures.failures.contributions import compute_mean_shares
from testbed.analysis.measures.failures.outages import DowntimeProfile, iter_runs
from testbed.analysis.measures.summary import Summary
from testbed.analysis.report.heatmaps import plot_heatmap
from testbed.analysis.report.plotly_helpers import MAX_ROWS, Chart, build_figure, escape, get_line_styles
from testbed.analysis.text.failures import format_stall
from testbed.record.results import Results
from testbed.spec.run import CRASH, PAUSE, SILENT

DOWNTIME_COLOUR = "rgba(200, 60, 50, 0.45)"
LATE_JOIN = "not yet joined"
KIND_COLOURS = {CRASH: "#D55E00", SILENT: "#CC79A7", PAUSE: "#56B4E9", LATE_JOIN: CONTROL_GREY}
STRIP_HEIGHT = 0.08
"""Height of the downtime strip as a fraction of the chart height."""


def add_downtime_strip(figure: go.Figure, profile: DowntimeProfile) -> None:
    """Add the number of hosts that are down below a chart over time."""
    counts = np.append(profile.counts, profile.counts[-1]).astype(np.float32)
    line, hover = {"width": 0, "shape": "hv"}, "%{y:.2~f} hosts down at %{x:,.4~g} s<extra></extra>"
    figure.add_scatter(x=profile.edges.astype(np.float32), y=counts, yaxis="y2", mode="lines", line=line,
                       fill="tozeroy", fillcolor=DOWNTIME_COLOUR, hovertemplate=hover)  # fmt: skip
    strip = {"domain": [0, STRIP_HEIGHT], "visible": False, "fixedrange": True, "range": [0, float(counts.max())]}
    figure.update_layout(yaxis={"domain": [STRIP_HEIGHT + 0.06, 1]}, yaxis2=strip, xaxis={"anchor": "y2"})
    time, alignment = profile.label_anchor
    position = {"yref": "paper", "x": time, "y": STRIP_HEIGHT, "xanchor": alignment, "yanchor": "bottom"}
    figure.add_annotation(text=escape(profile.label), showarrow=False, font={"size": 11}, **position)


def build_stall_markers(results: Results, steps: pd.DataFrame, summary: Summary, limits: Any = None) -> list[Any]:
    """Return a cross at the time and final score of each stalled run, clipped to the `limits` of the score axis."""
    traces = []
    for label, points in summary.get_stall_points(steps).items():
        seeds = set(steps["seed"][steps["algorithm"] == label])
        stalls = summary.incidents[label].stalls
        texts = [escape(f"seed {seed} {format_stall(stall)}") for seed, stall in stalls.items() if seed in seeds]
        times, scores = np.transpose(points)
        marker = {"color": get_line_styles(results)[label][0], "size": 11, "symbol": "x"}
        traces.append(go.Scatter(
            x=times, y=np.clip(scores, *sorted(limits)) if limits else scores, mode="markers", marker=marker,
            text=texts, hovertemplate="%{text}", cliponaxis=False, legendgroup=label,
            name=escape(summary.display_names[label]),
        ))  # fmt: skip
    return traces


def plot_schedule(results: Results) -> Chart | None:
    """Plot the outages of each host in the first seed that has any, or return None if no host failed."""
    if (run := next(iter_runs(results), None)) is None:
        return None
    end = run.spec.horizon.time
    failures = [failure for failure in run.spec.failures if failure.time < end]
    failed = {failure.host for failure in failures}
    hosts = [host for host in run.spec.network.hosts if host in failed][:MAX_ROWS]
    failures = [failure for failure in failures if failure.host in hosts]
    traces = []
    for kind, colour in KIND_COLOURS.items():
        if outages := [failure for failure in failures if (failure.kind if failure.time else LATE_JOIN) == kind]:
            traces.append(go.Bar(
                base=[item.time for item in outages], x=[min(item.end, end) - item.time for item in outages],
                y=[escape(item.host) for item in outages], orientation="h", name=kind, width=0.7,
                marker={"color": colour, "line": {"color": colour, "width": 0.5}},
                hovertemplate="%{y}: down from %{base:,.4~g} s to %{x:,.4~g} s",
            ))  # fmt: skip
    y_axis = {
        "type": "category",
        "categoryarray": list(map(escape, hosts)),
        "autorange": "reversed",
        "automargin": True,
    }
    figure = build_figure(
        traces, 110 + 18 * len(hosts), barmode="overlay", showlegend=True, yaxis=y_axis,
        xaxis={"title": {"text": "Time (s)"}, "range": [0, end]},
        legend={"orientation": "h", "y": 1, "yanchor": "bottom"},
    )  # fmt: skip
    varies = len({spec.failures for spec in results.specs.values()}) > 1
    note = "All algorithms have the same outages."
    if varies:
        note = f"Seed {run.key[1]}; other seeds differ. {note}"
    if len(failed) > MAX_ROWS:
        note += f" The first {MAX_ROWS} of {len(failed):,} failing hosts are shown."
    return Chart("outages", "Outages", figure, note)


def plot_update_shares(results: Results, summary: Summary) -> Chart | None:
    """Plot each worker's share of the accepted updates if hosts failed or workers were ignored."""
    if not summary.outages and not any(entry.ignored for entry in summary.incidents.values()):
        return None
    if (shares := compute_mean_shares(results)).empty:
        return None
    table = 100 * shares.rename(index=summary.display_names)
    if table.shape[1] > MAX_ROWS:
        quantiles = {"minimum": 0, "10th percentile": 0.1, "median": 0.5, "90th percentile": 0.9, "maximum": 1}
        table = pd.DataFrame({name: table.quantile(level, axis=1) for name, level in quantiles.items()})
    figure = plot_heatmap(table, "%{y}, %{x}: %{z:.3~r}%<extra></extra>")
    note = f"Percent of the accepted updates, mean over seeds. An equal share is {100 / shares.shape[1]:.3g}%."
    return Chart("shares", "Share of each worker", figure, note)
