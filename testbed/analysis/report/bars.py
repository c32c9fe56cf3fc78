"""Bar charts of speedups and of each worker's time breakdown."""

import math

import pandas as pd
import plotly.graph_objects as go

from testbed.analysis.measures.inference.significance import RATIO_INTERVAL_NAME
from testbed.analysis.measures.inference.speedup import Speedup
from testbed.analysis.measures.summary import Summary
from testbed.analysis.measures.waiting.phases import PHASE_LABELS, PHASES
from testbed.analysis.quantities import format_factor, format_time
from testbed.analysis.report.plotly_helpers import MAX_ROWS, Chart, build_figure, escape, get_line_styles
from testbed.analysis.text.outcomes import format_speedup
from testbed.record.results import Results

PHASE_OPACITY = dict(zip(PHASES, (1.0, 0.5, 0.15), strict=True))
"""Bar opacity for the compute, transfer and wait phases."""


def plot_speedups(results: Results, summary: Summary) -> Chart | None:
    """Plot speedups with confidence intervals, fastest first. Return None if there is nothing to compare."""
    if not summary.shows_speedups:
        return None
    speedups = {row.algorithm: row.speedup for row in summary.ranked if row.speedup and row.speedup.bound != "<"}
    if not speedups.keys() - {summary.baseline} or not all(0 < item.factor < math.inf for item in speedups.values()):
        return None
    ends = [end for speedup in speedups.values() for end in (speedup.factor, *(speedup.interval or ()))]
    x_max = 1.05 * max(filter(math.isfinite, ends))
    names, styles = summary.display_names, get_line_styles(results)
    traces = [_build_bar(label, item, names[label], styles[label][0], x_max) for label, item in speedups.items()]
    arrows = [arrow for bar in traces for arrow in _build_arrows(bar, speedups[bar.legendgroup], x_max)]
    figure = build_figure(
        [*traces, *arrows], 90 + 30 * len(traces), margin={"l": 12, "r": 24, "t": 12, "b": 44},
        xaxis={"title": {"text": f"Speedup over {escape(names[summary.baseline])}"}, "range": [0, x_max]},
        yaxis={"automargin": True, "autorange": "reversed", "ticksuffix": " "},
        shapes=[{"type": "line", "yref": "paper", "y0": 0, "y1": 1, "x0": 1, "x1": 1, "line": {"width": 1}}],
    )  # fmt: skip
    num_seeds = max(result.num_seeds for result in summary.algorithms)
    note = f"Whiskers show {RATIO_INTERVAL_NAME}." if num_seeds > 1 else "One seed, so the spread is unknown."
    if 0 in ends or math.inf in ends:
        note += " A whisker that ends in an arrow is unbounded."
    if any(speedup.bound for speedup in speedups.values()):
        note += " Pale bars are lower bounds, because the baseline missed the target."
    if omitted := [names[result.algorithm] for result in summary.ranked if result.algorithm not in speedups]:
        limit = format_time(summary.horizon)
        note += f" Not shown, as most seeds miss {summary.goal} within {limit}: {', '.join(omitted)}."
    return Chart("speedup", f"Speedup over {names[summary.baseline]} in time to {summary.goal}", figure, note)


def _build_bar(label: str, speedup: Speedup, name: str, colour: str, x_max: float) -> go.Bar:
    factor, (low, high) = speedup.factor, speedup.interval or (1, 1)
    error = {"type": "data", "symmetric": False, "array": [min(high, x_max) - factor], "arrayminus": [factor - low]}
    name = escape(f"{name}  " + f"{speedup.bound} {format_factor(factor, speedup.bound)}".strip())
    return go.Bar(
        x=[factor], y=[name], orientation="h", marker={"color": colour, "opacity": 0.4 if speedup.bound else 0.75},
        error_x=error if low != high else {"visible": False}, legendgroup=label, name=name, width=0.6,
        customdata=[format_speedup(speedup)], hovertemplate="%{customdata}",
    )  # fmt: skip


def _build_arrows(bar: go.Bar, speedup: Speedup, x_max: float) -> list[go.Scatter]:
    """Return an arrowhead for each unbounded end of a bar's whisker."""
    low, high = speedup.interval or (1, 1)
    arrows = []
    for x, side, is_open in ((0, "left", low == 0), (x_max, "right", math.isinf(high))):
        if is_open:
            marker = {"symbol": f"triangle-{side}", "size": 13, "color": "#000000"}
            style = {"mode": "markers", "marker": marker, "cliponaxis": False, "hoverinfo": "skip"}
            arrows.append(go.Scatter(x=[x], y=bar.y, legendgroup=bar.legendgroup, **style))
    return arrows


def plot_time_breakdown(fractions: pd.DataFrame, results: Results, summary: Summary) -> list[Chart]:
    """Plot a chart per algorithm, with a named bar per worker, or one for their mean if there are many.

    `fractions` comes from `select_worker_phases`.
    """
    styles = get_line_styles(results)
    charts: list[Chart] = []
    for label in (row.algorithm for row in summary.algorithms):
        rows = fractions[fractions["algorithm"] == label]
        if rows.empty:
            continue
        if len(rows) > MAX_ROWS:
            rows = rows[list(PHASES)].mean().to_frame().T.assign(node="mean")
        traces = []
        for phase in PHASES:
            bar = go.Bar(
                x=rows[phase].to_numpy(float), y=[escape(str(name)) for name in rows["node"]], orientation="h",
                marker={"color": styles[label][0], "opacity": PHASE_OPACITY[phase]}, legendgroup=label,
                hovertemplate=f"%{{y}}, {PHASE_LABELS[phase]} %{{x:.1%}}<extra></extra>",
            )  # fmt: skip
            traces.append(bar)
        figure = build_figure(
            traces, 48 + 16 * len(rows), barmode="stack", margin={"l": 12, "r": 24, "t": 4, "b": 44},
            xaxis={"tickformat": ".0%", "range": [0, 1], "title": {"text": "Fraction of the whole run"}},
            yaxis={"type": "category", "dtick": 1, "autorange": "reversed", "ticksuffix": " "},
        )  # fmt: skip
        charts.append(Chart(f"phases-{len(charts)}", summary.display_names[label], figure, wide=False))
    return charts
