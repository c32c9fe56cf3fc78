"""The curves of a sweep against one matrix axis, with a panel for each combination of the other axes."""

from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from typing import Any

import numpy as np
import plotly.graph_objects as go

from testbed.analysis.figures.drawing.metric_axis import pad_limits
from testbed.analysis.measures.algorithm_summary import describe_interval
from testbed.analysis.measures.time_intervals import FloatArray
from testbed.analysis.report.plotly_helpers import Chart, build_figure, build_log_axis, escape
from testbed.analysis.sweep import MAX_ALGORITHMS_SHOWN, SweepSummary, group_by_leader
from testbed.analysis.text.axis_labels import (
    choose_x_axis,
    format_axis,
    format_configuration,
    format_score_label,
    format_time_label,
)
from testbed.analysis.text.link_speed import format_bandwidth

MAX_PANELS = 12
MARGIN = 1.25
"""Factor by which the time axis extends beyond the data."""
MISSED_NOTE = "Triangles at the top: target not reached"


@dataclass(frozen=True)
class Panel:
    """A quantity at each value of a matrix axis."""

    title: str
    """Values of the other axes."""
    x_label: str
    ticks: Sequence[str]
    series: Mapping[str, FloatArray]
    """For each algorithm, a row per tick with the value and its interval: NaN if missing, infinite if censored."""


def list_plotted(sweep: SweepSummary) -> list[str]:
    """Return the labels of all algorithms or, if there are too many, of those that lead most often."""
    return list(dict.fromkeys([*group_by_leader(sweep), *sweep.algorithms]))[:MAX_ALGORITHMS_SHOWN]


def list_panels(sweep: SweepSummary) -> list[Panel]:
    """Return the times to target, or else the final scores, along the axis with the most values."""
    axes, labels = sweep.axes, list_plotted(sweep)
    x_axis, x_values = choose_x_axis(sweep)
    x_label, ticks = format_axis(x_axis, x_values, sweep.axis_links.get(x_axis, ""))
    panels: dict[str, dict[str, FloatArray]] = {}
    for values, summary in sweep.configs:
        fixed = {axis: values[axis] for axis in axes if axis != x_axis}
        series = panels.setdefault(format_configuration(fixed, sweep.axis_links), {})
        for row in (row for row in summary.algorithms if row.algorithm in labels):
            times = series.setdefault(row.algorithm, np.full((len(ticks), 3), np.nan))
            times[x_values.index(values[x_axis])] = sweep.get_plotted(summary, row)
    return [Panel(title, x_label, ticks, series) for title, series in panels.items()]


def compute_time_limits(sweep: SweepSummary, panels: Sequence[Panel]) -> tuple[float, float]:
    """Return the limits of a logarithmic axis for all panels, with space above the horizon if a time is censored."""
    values = np.concatenate([rows.ravel() for panel in panels for rows in panel.series.values()])
    times, top = values[np.isfinite(values) & (values > 0)], MARGIN * max(item.horizon for _, item in sweep.configs)
    high = top if np.isinf(values).any() or not len(times) else times.max()
    return times.min(initial=high / 2) / MARGIN, high * MARGIN


def compute_score_limits(panels: Sequence[Panel]) -> tuple[float, float]:
    """Return the limits of a linear axis for all panels."""
    return pad_limits(np.concatenate([rows.ravel() for panel in panels for rows in panel.series.values()]))


def list_utilisation_panels(sweep: SweepSummary) -> list[Panel]:
    """Return the compute utilisation of a bandwidth sweep in percent."""
    rates = sorted({point.rate for curve in sweep.bandwidth_curves for point in curve.points})
    panels: dict[str, dict[str, FloatArray]] = {}
    for curve in sweep.bandwidth_curves:
        rows = panels.setdefault(format_configuration(curve.axis_values), {})[curve.algorithm] = np.full(
            (len(rates), 3), np.nan
        )
        for point in curve.points:
            rows[rates.index(point.rate)] = 100 * np.array([point.stats.utilisation, *point.interval])
    return [Panel(title, "Bandwidth", list(map(format_bandwidth, rates)), series) for title, series in panels.items()]


def plot_sweep(sweep: SweepSummary, styles: Mapping[str, tuple[str, str]]) -> tuple[list[Chart], str]:
    """Return a chart for each of the first `MAX_PANELS` panels, and the note that explains them."""
    is_time = not sweep.bandwidth_curves
    panels = list_panels(sweep) if is_time else list_utilisation_panels(sweep)
    low, high = compute_time_limits(sweep, panels)
    top = high / MARGIN if is_time else 100.0
    y_axis: dict[str, object] = {"title": {"text": "Compute utilisation (%)"}, "range": [0, 102]}
    if is_time and sweep.plots_scores:
        low, top = compute_score_limits(panels)
        y_axis = {"title": {"text": escape(format_score_label(sweep))}, "range": [low, top]}
    elif is_time:
        y_axis = build_log_axis(escape(format_time_label(sweep)), low, high)
    names, charts = sweep.display_names, []
    for index, panel in enumerate(panels[:MAX_PANELS]):
        traces = []
        num_missed = np.zeros(len(panel.ticks))
        for label, rows in panel.series.items():
            traces += _build_traces(label, names[label], rows, styles[label], top, num_missed)
            num_missed = num_missed + np.isinf(rows[:, 0])
        x_axis = {
            "title": {"text": escape(panel.x_label)}, "tickvals": list(range(len(panel.ticks))), "automargin": True,
            "ticktext": list(map(escape, panel.ticks)), "zeroline": False, "range": [-0.3, len(panel.ticks) - 0.7],
        }  # fmt: skip
        figure = build_figure(traces, 300 if panels[1:] else 360, xaxis=x_axis, yaxis=y_axis | {"automargin": True})
        charts.append(Chart(f"sweep-{index}", panel.title, figure, wide=len(panels) == 1))
    num_seeds = max(row.num_seeds for _, summary in sweep.configs for row in summary.algorithms)
    notes = [f"Whiskers show {describe_interval(num_seeds)}."] if num_seeds > 1 else []
    if is_time and sweep.plots_scores and num_seeds > 1:
        notes.insert(0, "Markers show the mean over seeds.")
    if any(np.isinf(rows[:, 0]).any() for panel in panels for rows in panel.series.values()):
        notes.append(f"{MISSED_NOTE}.")
    if any(_is_clipped(rows).any() for panel in panels for rows in panel.series.values()):
        notes.append("A whisker that ends in an arrow includes a seed that missed the target.")
    if panels[MAX_PANELS:] or sweep.algorithms[MAX_ALGORITHMS_SHOWN:]:
        notes.append(f"The charts show at most {MAX_PANELS} panels and {MAX_ALGORITHMS_SHOWN} algorithms.")
    return charts, " ".join(notes)


def _is_clipped(rows: FloatArray) -> Any:
    """Return whether each point has an interval without an upper end."""
    return np.isfinite(rows[:, 0]) & np.isinf(rows[:, 2])


def _build_traces(
    label: str, name: str, rows: FloatArray, style: tuple[str, str], top: float, num_missed: FloatArray
) -> list[go.Scatter]:
    """Return an algorithm's traces. At each tick, its triangle encloses the `num_missed` ones of other algorithms."""
    colour, dash = style
    x = np.arange(len(rows))
    clipped = _is_clipped(rows)
    missed = np.isinf(rows[:, 0])
    median, low, high = np.where(missed[:, None], np.nan, np.minimum(rows, top)).T
    common = {"legendgroup": label, "name": escape(name)}
    error = {"type": "data", "array": high - median, "arrayminus": median - low, "thickness": 1.5, "width": 4}
    line = {"color": colour, "dash": dash, "width": 2}
    marker = {"color": colour, "symbol": "triangle-up-open", "size": 10 + 7 * num_missed[missed], "opacity": 1}
    arrow = {"color": colour, "symbol": "arrow-up", "size": 11}
    return [
        go.Scatter(x=x, y=median, mode="lines+markers", line=line, error_y=error, hovertemplate="%{y:,.3~r}", **common),
        go.Scatter(x=x[missed], y=np.full(missed.sum(), top), mode="markers", marker=marker,
                   hovertemplate="target not reached", **common),
        go.Scatter(x=x[clipped], y=high[clipped], mode="markers", marker=arrow, hoverinfo="skip", **common),
    ]  # fmt: skip
