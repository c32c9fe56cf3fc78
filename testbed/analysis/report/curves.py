"""Charts of scores over time, bytes, energy, rounds and samples: mean and range over seeds."""

from __future__ import annotations

import math
from typing import Any

import numpy as np
import pandas as pd
import plotly.graph_objects as go

from testbed.analysis.figures.metric_axis import outside_in_words, score_limits
from testbed.analysis.figures.styles import LOG_FROM
from testbed.analysis.measures.curves import deciding_steps, mean_curve, with_payload, with_progress
from testbed.analysis.measures.energy import with_energy
from testbed.analysis.measures.network_bytes import crossing
from testbed.analysis.measures.summary import Summary
from testbed.analysis.report.plotly_helpers import Chart, chart, colours, escaped, thinned
from testbed.analysis.text.energy import power_in_words
from testbed.record.results import Results

AXES = {
    "time": ("over time", "time (s)"),
    "sent": ("over MB sent", "MB sent"),
    "samples": ("over samples", "samples processed by all workers"),
    "rounds": ("over rounds", "rounds, as each algorithm counts them"),
    "energy": ("over energy", "kJ that the devices have used"),
}


def score_charts(results: Results, summary: Summary) -> list[Chart]:
    """Return a chart for each axis; none if no model was evaluated."""
    steps = deciding_steps(results)
    if steps.empty:
        return []
    steps = with_progress(with_payload(steps, crossing(results)), results.metrics)
    steps["sent"] /= 1e6
    recorded = {"sent": len(results.messages) > 0, "energy": bool(results.power)}
    if recorded["energy"]:
        steps = with_energy(steps, results)
        steps["energy"] /= 1e3
    axes = [over for over in AXES if recorded.get(over, True)]
    return [_chart(steps, over, results, summary) for over in axes]


def _chart(steps: pd.DataFrame, over: str, results: Results, summary: Summary) -> Chart:
    title, axis = AXES[over]
    traces: list[Any] = []
    ends = []
    for label in results.algorithms:
        runs = steps[steps["algorithm"] == label]
        curve = _curve(runs, over, summary.ends.get(label, summary.horizon))
        if len(curve):
            ends.append(float(curve[over].iloc[-1]))
            traces += _traces(curve, over, label, colours(results)[label], summary)
    if over == "time":
        traces += _arrivals(results, summary)
    metric, wide = summary.metric, over == "time"
    y: dict[str, Any] = {"tickformat": ".0%"} if metric.rises else {}
    if not metric.rises and steps["score"].replace(math.inf, 0).max() > LOG_FROM * summary.target:
        y["type"] = "log"
    else:
        y["range"] = score_limits(steps, metric, summary.target)
    x: dict[str, Any] = {"title": {"text": axis}, "rangemode": "tozero"}
    if not wide and ends and max(ends) > LOG_FROM * min(ends):
        x |= {"type": "log", "dtick": 1}
    above = not metric.rises or steps["score"].max() > summary.target
    shapes = [_target(summary, above), *(_changes(results) if wide else [])]
    figure = chart(traces, 420 if wide else 300, xaxis=x, yaxis=y, shapes=shapes)
    heading = f"{metric.words[0].upper()}{metric.words[1:]} {title}"
    if over == "energy":  # the others but time share a row
        return Chart(f"score-{over}", heading, figure, power_in_words(results))
    outside = outside_in_words(steps, y["range"], metric) if wide and "range" in y else ""
    return Chart(f"score-{over}", heading, figure, f"{outside}." if outside else "", wide=wide)


def _curve(runs: pd.DataFrame, over: str, horizon: float) -> pd.DataFrame:
    """Return one algorithm's mean and range at a selection of its points. It ends where its first seed does."""
    if runs.empty:
        return runs
    points = thinned(np.unique(runs[over].to_numpy(dtype=float)))
    if over == "time":
        return mean_curve(runs, np.unique(np.append(points, horizon)))
    last = float(runs.groupby("seed")[over].max().min())
    points = np.unique(np.append(points[(points > 0) & (points < last)], last))
    return mean_curve(runs, points[points > 0], over=over)


def _traces(curve: pd.DataFrame, over: str, label: str, style: tuple[str, str], summary: Summary) -> list[Any]:
    """Return the two edges of the band, if there are several seeds, and the line."""
    colour, dash = style
    at = curve[over].to_numpy(np.float32)
    common: dict[str, Any] = {"x": at, "mode": "lines", "legendgroup": label, "name": escaped(label)}
    low, high, mean = (curve[name].to_numpy(np.float32) for name in ("low", "high", "mean"))
    band = []
    if curve["seeds"].iloc[0] > 1:
        edge = {**common, "line": {"width": 0, "shape": "hv"}, "hoverinfo": "skip"}
        red, green, blue = (int(colour[i : i + 2], 16) for i in (1, 3, 5))
        band = [
            go.Scatter(y=low, **edge),
            go.Scatter(y=high, fill="tonexty", fillcolor=f"rgba({red}, {green}, {blue}, 0.15)", **edge),
        ]
    form = ":.1%" if summary.metric.rises else ":.4g"
    spread = f" (%{{customdata[0]{form}}} to %{{customdata[1]{form}}})" if band else ""
    template = f"%{{y{form}}}{spread}<br>at %{{x:,.4~g}}"
    line = {"color": colour, "dash": dash, "width": 2, "shape": "hv"}
    ends = {"customdata": np.column_stack([low, high])} if band else {}
    return [*band, go.Scatter(y=mean, line=line, hovertemplate=template, **ends, **common)]


def _arrivals(results: Results, summary: Summary) -> list[Any]:
    """Return a ring for each algorithm, where its median run reached the target."""
    rings = []
    for result in summary.ranked:
        if math.isfinite(result.time.middle):
            ring = {
                "color": colours(results)[result.algorithm][0],
                "size": 10,
                "symbol": "circle-open",
                "line": {"width": 3},
            }
            words = f"{summary.goal} after %{{x:,.1f}} s (median)"
            place = {"x": [result.time.middle], "y": [summary.target], "cliponaxis": False}
            group = {"legendgroup": result.algorithm, "name": escaped(result.algorithm)}
            rings.append(go.Scatter(mode="markers", marker=ring, hovertemplate=words, **place, **group))
    return rings


def _target(summary: Summary, above: bool) -> dict[str, Any]:
    """Return a dashed line at the target, labelled below if it is at the top of the chart."""
    side = {"textposition": "start", "yanchor": "bottom" if above else "top"}
    words = {"text": f"target {summary.goal}", "font": {"size": 11}, **side}
    line = {"dash": "dash", "width": 1}
    return {"type": "line", "xref": "paper", "x0": 0, "x1": 1, "y0": summary.target, "y1": summary.target,
            "line": line, "label": words}  # fmt: skip


def _changes(results: Results) -> list[dict[str, Any]]:
    """Return a tick at the top for every moment after the start at which a link changed in any run."""
    times = np.unique(results.changes["time"].round())
    tick = {"type": "line", "yref": "paper", "y0": 0.97, "y1": 1, "line": {"width": 1}}
    return [{**tick, "x0": float(time), "x1": float(time)} for time in thinned(times[times > 0], 100)]
