"""The report's versions of the figures that show how an algorithm gains time."""

import numpy as np
import plotly.graph_objects as go

from testbed.analysis.comparison import Comparison
from testbed.analysis.figures.drawing.fonts import shorten_site
from testbed.analysis.figures.drawing.run_selection import format_run, get_run_spec
from testbed.analysis.figures.drawing.styles import CONTROL_GREY, SLATE
from testbed.analysis.figures.peer_selection import find_avoidance
from testbed.analysis.figures.timeline import LANES, OverlapPanel, list_overlap_panels
from testbed.analysis.report.plotly_helpers import DASH_NAMES, Chart, build_figure, escape, get_line_styles
from testbed.analysis.text.formatting import capitalise

LEGEND = {"orientation": "h", "y": 1, "yanchor": "bottom"}
COLOURS = {"waiting": "rgba(128, 128, 128, 0.2)", "computing": SLATE}
"""Replacements for the colours of `LANES` that suit only a white page."""


def plot_mechanisms(comparison: Comparison) -> list[Chart]:
    """Plot the overlap of computation and transfers, and the avoidance of slow links, if the runs show them."""
    charts = [_plot_overlap(panel, index) for index, panel in enumerate(list_overlap_panels(comparison))]
    return charts + _plot_slow_link(comparison)


def _plot_overlap(panel: OverlapPanel, index: int) -> Chart:
    traces = []
    for kind in dict.fromkeys(kind for lanes in panel.lanes.values() for kind in lanes):
        rows = [(row, *lanes[kind]) for row, lanes in enumerate(panel.lanes.values()) if kind in lanes]
        y, starts, ends = np.hstack([np.broadcast_arrays(*row) for row in rows])
        colour, top, height = LANES[kind]
        colour = COLOURS.get(kind, colour)
        marker = {"color": colour, "line": {"color": colour, "width": 0.5}}  # the outline keeps short bars visible
        shape = {"base": starts, "x": ends - starts, "y": y, "offset": top, "width": height, "orientation": "h"}
        traces.append(go.Bar(name=kind, marker=marker, hoverinfo="name", **shape))
    names = [escape(shorten_site(worker)) for worker in panel.lanes]
    figure = build_figure(
        traces, 130 + 26 * len(names), barmode="overlay", showlegend=True, legend=LEGEND,
        xaxis={"title": {"text": "Time (s)"}, "range": panel.window},
        yaxis={"tickvals": np.arange(len(names)) - 0.15, "ticktext": names, "autorange": "reversed", "showgrid": False,
               "zeroline": False, "ticksuffix": " "},
    )  # fmt: skip
    note = f"A few rounds of {panel.scope}. Over whole runs, workers wait {panel.waiting:.0%} of the time."
    return Chart(f"overlap-{index}", f"{panel.name}: {panel.behaviour}", figure, note)


def _plot_slow_link(comparison: Comparison) -> list[Chart]:
    if (avoidance := find_avoidance(comparison)) is None:
        return []
    run, pulls, lines, window = avoidance
    colour, _ = get_line_styles(comparison.results)[get_run_spec(run).algorithm.label]
    traces = []
    for (name, line), dash in zip(lines.items(), DASH_NAMES.values(), strict=False):
        steps = line.loc[: window[1]]
        style = {"color": colour, "dash": dash, "shape": "hv"}
        traces.append(
            go.Scatter(x=[*steps.index, window[1]], y=[*steps, steps.iloc[-1]], name=escape(name), line=style)
        )
    traces.append(go.Scatter(x=window, y=[pulls.uniform] * 2, name="uniform selection", line={"color": CONTROL_GREY}))
    figure = build_figure(
        traces, 340, showlegend=True, legend=LEGEND, xaxis={"title": {"text": "Time (s)"}, "range": window},
        yaxis={"title": {"text": "Planned probability per pull"}, "tickformat": ".0%", "rangemode": "tozero"},
    ).update_traces(mode="lines")  # fmt: skip
    return [Chart("slow-link", f"{format_run(run)}: {pulls}", figure, f"{capitalise(pulls.describe_scope())}.")]
