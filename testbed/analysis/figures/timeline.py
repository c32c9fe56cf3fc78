"""Gantt charts of node activity and messages in a time window of one run, or of two runs for comparison."""

import math
from dataclasses import replace
from itertools import pairwise
from typing import Any, NamedTuple

import numpy as np
import pandas as pd
from matplotlib.axes import Axes
from matplotlib.collections import LineCollection
from matplotlib.figure import Figure
from matplotlib.lines import Line2D
from matplotlib.patches import Patch

from testbed.analysis.comparison import Comparison
from testbed.analysis.figures.drawing import paper_layout as paper
from testbed.analysis.figures.drawing.fonts import elide, escape_text, shorten_site
from testbed.analysis.figures.drawing.link_rates import find_slow_ports, format_link, format_slowdown, get_port_rates
from testbed.analysis.figures.drawing.paper_layout import LABEL_SIZE, PAGE_WIDTH, PHASE_COLOURS, PaperFigure
from testbed.analysis.figures.drawing.run_selection import analyse_run, format_run, get_run_spec, select_run
from testbed.analysis.figures.drawing.screen_layout import create_screen_figure
from testbed.analysis.figures.drawing.styles import BLACK, RED
from testbed.analysis.figures.drawing.worker_groups import MAX_WORKERS
from testbed.analysis.measures.activity import (
    WindowActivity,
    drop_control_messages,
    extract_window,
    select_window,
)
from testbed.analysis.measures.failures.recovery import find_timeline_end, find_timeline_window
from testbed.analysis.measures.time_intervals import Intervals, compute_bin_coverage, merge_intervals
from testbed.analysis.measures.waiting.overlap import find_round_window, select_overlap_pair
from testbed.record.results import Results

MAX_MESSAGES = 1500
"""Maximum number of messages drawn."""
MAX_LINKS = 2
"""Maximum number of slow links listed in the caption."""
NUM_BINS = 500
"""Number of time bins used when there are too many intervals to draw individually."""
DOWN_STYLE: dict[str, Any] = {"facecolor": "#F6DCDC", "edgecolor": RED, "hatch": "/////", "linewidth": 0}
BINNED_NOTE = "bar heights show the fraction of time per phase, and messages are omitted"
LANES = {
    "computing": (PHASE_COLOURS["compute"], -0.4, 0.5),
    "waiting": (PHASE_COLOURS["wait"], -0.4, 0.5),
    "sending to the server": (PHASE_COLOURS["transfer"], 0.17, 0.2),
    "receiving from the server": ("#BB5566", 0.17, 0.2),
    "down": (RED, -0.4, 0.5),
}
"""Colour, top and height of each kind of bar within a worker's row of the overlap figure."""
OUTLINE_WIDTH = 0.3
"""Width in points of the outline that keeps a very short bar visible."""
MAX_NAME_WIDTH = 150
"""Width in points at which an algorithm's name is elided in a panel's title."""
MAX_OVERLAP_ROWS = 12
"""Maximum number of workers in the overlap figure."""


def timeline(
    results: Results | Comparison, algorithm: str | None = None, seed: int | None = None,
    start: float | None = None, end: float | None = None, width: float = PAGE_WIDTH,
) -> PaperFigure | None:  # fmt: skip
    """Plot the activity of each node in a run and the messages between nodes.

    If neither `start` nor `end` is given, the window covers a few rounds in the middle of the run, or
    around its stall or first outage.

    Args:
        results: Runs of the experiment. The first finished run that matches `algorithm` and `seed` is shown.
        algorithm: Algorithm label, or None for any.
        seed: Seed, or None for any.
        start: Start of the window in seconds.
        end: End of the window in seconds.
        width: Figure width in inches.

    Returns:
        A Matplotlib figure with a `caption` attribute, or None if no run has finished or the run has no spans.

    Raises:
        ValueError: If no finished run matches or the window is empty.
    """
    comparison = analyse_run(results, algorithm, seed)
    if comparison is None or not comparison.results.count_rows("spans"):
        return None
    run = comparison.results
    horizon = get_run_spec(run).horizon.time
    if start is None and end is None:
        start, end = find_timeline_window(run.replace(), find_timeline_end(run, horizon))  # a copy frees its tables
    start, end = max(0.0, start or 0.0), min(horizon, horizon if end is None else end)
    if start >= end:
        raise ValueError(f"empty timeline window ({start:g} s to {end:g} s); choose a window within 0 to {horizon:g} s")
    window, selection = _extract_sample(run, start, end, MAX_WORKERS)
    nodes = list(window.busy)
    lines, key = (window.sampled.iloc[:0], BINNED_NOTE) if window.dense else (window.sampled, _describe_lines(window))
    digits = max(0, 1 - math.floor(math.log10(end - start)))
    title = f"Timeline of {format_run(run)}, {start:.{digits}f} s to {end:.{digits}f} s"
    changes = _get_change_times(run, start, end)
    link_notes = _describe_links(run, start, end, changes)
    notes = ["Each row shows when a node computes and waits", key, selection, *link_notes]
    fig = paper.create_figure(comparison, title, 0.55 + 0.2 * len(nodes), width, notes)
    (axes,) = paper.add_panels(fig, 1, 1)
    axes.set_xlim(start, end)
    axes.set_ylim(len(nodes) - 0.5, -0.5)
    for row, (node, times) in enumerate(window.busy.items()):
        (_draw_binned if window.dense else _draw_bars)(axes, row, node, times)
        if (down := window.downtime.get(node)) is not None:
            axes.broken_barh(_list_bars(down), (row - 0.3, 0.6), label=f"{node} down", zorder=2.5, **DOWN_STYLE)
    _draw_messages(axes, lines, nodes)
    for change in changes:
        axes.axvline(change, color=RED, linewidth=1, linestyle=(0, (4, 2)), zorder=4)
    axes.set_yticks(range(len(nodes)), paper.shorten_node_names(nodes))
    axes.ticklabel_format(axis="x", useOffset=False)
    axes.set_xlabel("Time (s)", fontsize=LABEL_SIZE)
    handles: list[Patch | Line2D] = []
    if window.downtime:
        handles.append(Patch(label="down", **DOWN_STYLE))
    if len(lines):
        handles.append(Line2D([], [], color=BLACK, linewidth=0.8, label="message"))
    paper.add_phase_legend(fig, *handles)
    return fig


class OverlapPanel(NamedTuple):
    """A few rounds of one algorithm."""

    name: str
    behaviour: str
    waiting: float
    """Fraction of the time for which workers wait, over whole runs and all seeds."""
    scope: str
    """The seed, and the number of workers if some are omitted."""
    selection: str
    """Caption note on omitted workers."""
    window: tuple[float, float]
    lanes: dict[str, dict[str, Intervals]]
    """The bars of each worker, by their key in `LANES`."""


def list_overlap_panels(comparison: Comparison) -> list[OverlapPanel]:
    """Return the same few rounds of an algorithm that computes during its transfers and of one that waits for them.

    Both algorithms use a server. The list is empty if the experiment has no such pair.
    """
    runs = {label: run for label in comparison.ranking if (run := select_run(comparison.results, label)) is not None}
    if (pair := select_overlap_pair(runs)) is None:
        return []
    last = min(get_run_spec(runs[label]).horizon.time for label in pair)
    windows = [find_round_window(runs[label].replace(), last) for label in pair]  # a copy frees its tables
    start, end = max(windows, key=lambda window: window[1] - window[0])
    workers = set(get_run_spec(runs[pair[0]]).network.workers)
    idle = 1 - comparison.worker_phases.groupby("algorithm")["compute"].mean().clip(upper=1)
    panels = []
    for label, verb in zip(pair, ("compute", "wait"), strict=True):
        activity, selection = _extract_sample(runs[label], start, end, MAX_OVERLAP_ROWS)
        lanes = {node: _find_lanes(activity, node, start, end) for node in activity.busy if node in workers}
        scope = f"seed {runs[label].runs['seed'].iloc[0]}"
        if len(lanes) < len(workers):
            scope += f", {len(lanes)} of {len(workers):,} workers"
        name, behaviour = comparison.display_names[label], f"workers {verb} during their transfers"
        panels.append(OverlapPanel(name, behaviour, idle[label], scope, selection, (start, end), lanes))
    return panels


@escape_text
def plot_overlap(results: Results | Comparison) -> Figure | None:
    """Plot the panels of `list_overlap_panels`, or return None if there are none."""
    comparison = Comparison.of(results)
    if not (panels := list_overlap_panels(comparison)):
        return None
    first, second = panels
    title = f"Workers wait {first.waiting:.0%} of the time with {first.name}"
    title += f", and {second.waiting:.0%} with {second.name}"
    notes = [
        "Each worker has a wide bar for computation and a narrow bar for its messages in flight",
        "percentages are means over all workers, whole runs and all seeds",
        *dict.fromkeys(panel.selection for panel in panels),
    ]
    rows = [*first.lanes.values(), *second.lanes.values()]
    fig = create_screen_figure(comparison, title, 1.3 + 0.2 * len(rows), notes, key="Percentages cover whole runs")
    grid = paper.add_panels(fig, 2, 1, sharex=True)
    grid[0].set_xlim(first.window)
    for axes, panel in zip(grid, panels, strict=True):
        _draw_lanes(axes, panel.lanes)
        paper.set_title(axes, f"{elide(panel.name, LABEL_SIZE, MAX_NAME_WIDTH)}: {panel.behaviour}", note=panel.scope)
    grid[1].ticklabel_format(axis="x", useOffset=False)
    grid[1].set_xlabel("Time (s)", fontsize=LABEL_SIZE)
    handles = [Patch(color=colour, label=kind) for kind, (colour, _, _) in LANES.items() if kind != "down"]
    if any("down" in row for row in rows):
        handles.append(Patch(label="down", **DOWN_STYLE))
    paper.add_legend(fig, handles, len(handles))
    return fig.figure


def _extract_sample(run: Results, start: float, end: float, max_workers: int) -> tuple[WindowActivity, str]:
    """Return the activity of at most `max_workers` workers, and a caption note. The run stays packed."""
    sample, selection = _sample_workers(run.replace(), start, end, max_workers)
    return extract_window(sample, start, end, MAX_MESSAGES), selection


def _find_lanes(window: WindowActivity, worker: str, start: float, end: float) -> dict[str, Intervals]:
    messages = drop_control_messages(window.messages)
    sent = messages[messages["source"] == worker]
    received = messages[messages["target"] == worker]
    lanes = {
        "waiting": merge_intervals([start], [end]),
        "computing": window.busy[worker]["compute"],
        "sending to the server": merge_intervals(sent["start"], sent["end"]),
        "receiving from the server": merge_intervals(received["start"], received["end"]),
    }
    if worker in window.downtime:
        lanes["down"] = window.downtime[worker]
    return lanes


def _draw_lanes(axes: Axes, lanes: dict[str, dict[str, Intervals]]) -> None:
    """Draw a row for each worker, with its computation above its transfers."""
    for row, (worker, intervals) in enumerate(lanes.items()):
        for kind, times in intervals.items():
            colour, top, height = LANES[kind]
            style = DOWN_STYLE if kind == "down" else {"color": colour, "lw": OUTLINE_WIDTH}
            axes.broken_barh(_list_bars(times), (row + top, height), label=f"{worker} {kind}", **style)
    axes.set_ylim(max(1, len(lanes)) - 0.5, -0.5)
    axes.set_yticks(np.arange(len(lanes)) - 0.15, [shorten_site(worker) for worker in lanes])


def _list_bars(intervals: Intervals) -> list[tuple[float, float]]:
    """Return the start and the length of each interval."""
    starts, ends = intervals
    return list(zip(starts, ends - starts, strict=True))


def _sample_workers(run: Results, start: float, end: float, max_workers: int = MAX_WORKERS) -> tuple[Results, str]:
    """Reduce a large run to an even sample of the workers that compute in a window. Return it and a caption note."""
    workers = get_run_spec(run).network.workers
    if len(workers) <= max_workers:
        return run, ""
    computing = set(select_window(run.spans[run.spans["phase"] == "compute"], start, end)["node"])
    active = [worker for worker in workers if worker in computing] or list(workers)
    shown = active[:: -(-len(active) // max_workers)]
    hidden = set(workers).difference(shown)
    messages = run.messages[~run.messages["source"].isin(hidden) & ~run.messages["target"].isin(hidden)]
    sample = replace(run, spans=run.spans[~run.spans["node"].isin(hidden)], messages=messages)
    return sample, f"{len(shown)} of {len(workers):,} workers are shown, with only the transfers among the nodes shown"


def _draw_bars(axes: Axes, row: int, node: str, busy: dict[str, Intervals]) -> None:
    """Draw a node's wait, transfer and compute bars, layered in that order."""
    start, end = axes.get_xlim()
    axes.barh(row, end - start, left=start, height=0.6, color=PHASE_COLOURS["wait"])
    for phase, intervals in busy.items():
        bars = _list_bars(intervals)
        axes.broken_barh(bars, (row - 0.3, 0.6), color=PHASE_COLOURS[phase], linewidth=0, label=f"{node} {phase}")


def _draw_binned(axes: Axes, row: int, node: str, busy: dict[str, Intervals]) -> None:
    """Draw a node's fraction of time per bin, stacked from the bottom as compute, transfer and wait."""
    edges, floor = np.linspace(*axes.get_xlim(), NUM_BINS + 1), row + 0.3
    coverage = {phase: compute_bin_coverage(times, edges) for phase, times in busy.items()}
    for phase, fraction in {"wait": np.ones(NUM_BINS), **coverage}.items():
        top = floor - 0.6 * fraction
        axes.stairs(top, edges, baseline=floor, fill=True, color=PHASE_COLOURS[phase], label=f"{node} {phase}")


def _describe_lines(window: WindowActivity) -> str:
    """Return the caption note on drawn and omitted messages."""
    num_data = len(drop_control_messages(window.messages))
    clauses = []
    if window.stride > 1:
        clauses.append(f"lines show one in {window.stride} of {num_data:,} messages, from sender to receiver")
    elif num_data:
        clauses.append("lines show messages from sender to receiver")
    if num_control := len(window.messages) - num_data:
        clauses.append(f"{num_control:,} small messages are omitted")
    return "; ".join(clauses)


def _draw_messages(axes: Axes, messages: pd.DataFrame, nodes: list[str]) -> None:
    """Draw a line per message from the sender's bar to the receiver's bar."""
    rows = {node: row for row, node in enumerate(nodes)}
    visible = messages[messages["target"].isin(nodes)]
    source, target = (visible[end].map(rows).to_numpy(float) for end in ("source", "target"))
    edge = 0.3 * np.sign(target - source)
    ends = np.stack([visible["start"], source + edge, visible["end"], target - edge], axis=1).reshape(-1, 2, 2)
    alpha = float(np.clip(200 / max(1, len(visible)), 0.2, 0.8))
    lines = LineCollection(list(ends), colors=BLACK, linewidths=0.8, alpha=alpha, zorder=3, label="messages")
    axes.add_collection(lines)


def _get_change_times(run: Results, start: float, end: float) -> list[float]:
    """Return the times of the link changes in a window."""
    times = np.unique(run.changes["time"].to_numpy(float).round(2))
    return [float(time) for time in times if start < time < end]


def _describe_links(run: Results, start: float, end: float, changes: list[float]) -> list[str]:
    """Return the caption notes on link changes and slow links."""
    slow = _list_slow_links(run, [start, *changes, end])
    overflow = [f"{len(slow) - MAX_LINKS} more"] if len(slow) > MAX_LINKS else []
    notes = ["dashed lines mark link changes"] if len(changes) else []
    return notes + ([f"slow links: {', '.join([*slow[:MAX_LINKS], *overflow])}"] if slow else [])


def _list_slow_links(run: Results, edges: list[float]) -> list[str]:
    """Describe slow links between successive `edges`, for example "w7's link 67x slower until 1200 s"."""
    spec, slow = get_run_spec(run), dict[tuple[str, str], float]()
    rates = get_port_rates(run, spec)
    for start, end in pairwise(edges):
        span = (f" from {start:g} s" if start > edges[0] else "") + (f" until {end:g} s" if end < edges[-1] else "")
        for port, factor in find_slow_ports(rates, start, end).items():
            key = format_link(spec.network, port), span
            slow[key] = max(factor, slow.get(key, 0.0))
    return [f"{name} {format_slowdown(factor)}{span}" for (name, span), factor in slow.items()]
