"""Bar charts: the speed-up of each algorithm, and how its workers spend their time."""

from __future__ import annotations

import math
from typing import Any

import pandas as pd
import plotly.graph_objects as go

from testbed.analysis.exports import comparison_frame
from testbed.analysis.measures.bootstrap import RATIO_INTERVAL_NAME
from testbed.analysis.measures.phases import PHASES
from testbed.analysis.measures.summary import Summary
from testbed.analysis.report.plotly_helpers import Chart, chart, colours, escaped
from testbed.analysis.text.explanation import without_messages
from testbed.analysis.text.headline import factor_range
from testbed.record.results import Results

STRENGTH = dict(zip(PHASES, (1.0, 0.5, 0.15), strict=True))
"""opacity of an algorithm's colour while its workers compute, transfer and wait."""


def speedup_chart(results: Results, summary: Summary) -> Chart | None:
    """Draw speed-ups, fastest first, with intervals over seeds; None if there is nothing to compare."""
    tidy = comparison_frame(without_messages(results), summary.baseline)
    rows = tidy[(tidy["quantity"] == "time") & tidy["factor"].notna() & (tidy["factor"] > 0)]
    finite = [value for value in rows[["factor", "factor_high"]].to_numpy(float).ravel() if math.isfinite(value)]
    if len(rows) < 2 or not rows["factor"].map(math.isfinite).all():
        return None
    end = 1.05 * max(finite)
    order = [one.algorithm for one in summary.algorithms if one.algorithm in set(rows["algorithm"])]
    traces = [_bar(rows[rows["algorithm"] == label].iloc[0], colours(results)[label][0], end) for label in order]
    figure = chart(
        traces, 90 + 30 * len(order), margin={"l": 12, "r": 24, "t": 12, "b": 44},
        xaxis={"title": {"text": f"speed-up over {escaped(summary.baseline)}"}, "range": [0, end]},
        yaxis={"automargin": True, "autorange": "reversed", "ticksuffix": " "},
        shapes=[{"type": "line", "yref": "paper", "y0": 0, "y1": 1, "x0": 1, "x1": 1, "line": {"width": 1}}],
    )  # fmt: skip
    seeds = max(one.seeds for one in summary.algorithms)
    note = f"Whiskers show {RATIO_INTERVAL_NAME}." if seeds > 1 else "One seed, so the spread is unknown."
    if seeds > 1 and rows[["factor_low", "factor_high"]].isin([0, math.inf]).any(axis=None):
        note += " A whisker that reaches the edge has no known end."
    left_out = [one.algorithm for one in summary.ranked if one.algorithm not in order]
    if left_out:
        note += f" Not shown, as most seeds miss {summary.goal} within {summary.horizon:g} s: {', '.join(left_out)}."
    return Chart("speedup", f"Speed-up over {summary.baseline}, to {summary.goal}", figure, note)


def _bar(row: pd.Series[Any], colour: str, end: float) -> go.Bar:
    factor, low, high = (float(row[name]) for name in ("factor", "factor_low", "factor_high"))
    error: dict[str, Any] = {"visible": False}
    words = f"{factor:.2f}x{factor_range(low, high)}"
    if low != high and row["seeds"] > 1:
        reach = min(high, end)
        error = {"type": "data", "symmetric": False, "array": [reach - factor], "arrayminus": [factor - low]}
    name = f"{escaped(str(row['algorithm']))}  {factor:.2f}x"
    return go.Bar(
        x=[factor], y=[name], orientation="h", marker={"color": colour, "opacity": 0.75}, error_x=error,
        legendgroup=str(row["algorithm"]), name=name, customdata=[words], hovertemplate="%{customdata}",
        width=0.6,
    )  # fmt: skip


def time_chart(shares: pd.DataFrame, results: Results, summary: Summary) -> Chart | None:
    """Draw a thin bar for every worker, in a block for each algorithm; `shares` from `causes.workers_time`."""
    order = [one.algorithm for one in summary.algorithms if one.algorithm in set(shares["algorithm"])]
    if not order:
        return None
    traces, most = [], int(shares["algorithm"].value_counts().max())
    for block, label in enumerate(order):
        mine = shares[shares["algorithm"] == label]
        thick = 0.8 / len(mine)
        places = [block - 0.4 + thick * (rank + 0.5) for rank in range(len(mine))]
        names = [escaped(str(name)) for name in mine["node"]]
        for phase in PHASES:
            traces.append(
                go.Bar(
                    x=mine[phase].to_numpy(float), y=places, width=thick * (0.85 if len(mine) < 20 else 1),
                    orientation="h", marker={"color": colours(results)[label][0], "opacity": STRENGTH[phase]},
                    customdata=names, legendgroup=label, name=escaped(label),
                    hovertemplate=f"%{{customdata}}: {phase} %{{x:.1%}}",
                )
            )  # fmt: skip
    axis = {"tickvals": list(range(len(order))), "ticktext": [f"{escaped(label)} " for label in order]}
    figure = chart(
        traces, 60 + len(order) * min(64, max(26, 6 * most)), barmode="stack",
        margin={"l": 12, "r": 24, "t": 12, "b": 44},
        xaxis={"tickformat": ".0%", "range": [0, 1], "title": {"text": "share of the run"}},
        yaxis={**axis, "automargin": True, "range": [len(order) - 0.5, -0.5], "zeroline": False, "showgrid": False},
    )  # fmt: skip
    return Chart("phases", "How each worker spends its time", figure)
