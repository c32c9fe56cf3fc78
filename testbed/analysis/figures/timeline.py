"""A window of one run: what every node does, and the messages between them."""

from __future__ import annotations

import math
from itertools import pairwise

import numpy as np
import pandas as pd
from matplotlib.axes import Axes
from matplotlib.collections import LineCollection
from matplotlib.lines import Line2D

from testbed.analysis.figures.link_rates import link_name, port_rates, slow_ports, times_slower
from testbed.analysis.figures.paper_layout import (
    LABEL,
    PAGE,
    PHASE_COLOURS,
    Sheet,
    panels,
    phase_legend,
    sheet,
    short_names,
)
from testbed.analysis.figures.run_selection import one_run, ordered_nodes, run_name, spec_of
from testbed.analysis.figures.styles import ALARM, INK
from testbed.analysis.measures.activity import doing, large, middle_rounds, within
from testbed.analysis.measures.intervals import Times, covered_shares
from testbed.record.results import Results

MOST_LINES = 1500
"""messages; more lines could not be told apart."""
MOST_LINKS = 2
"""slow links that are named."""
MOST_BARS, BINS = 250, 500
"""bars per node that can be told apart; with more, the window is split into BINS bins with stacked shares."""
CROWDED = "Too many events to show each: heights are shares of the time, and messages are not drawn."


def timeline(
    results: Results, algorithm: str | None = None, seed: int | None = None,
    start: float | None = None, end: float | None = None, width: float = PAGE,
) -> Sheet | None:  # fmt: skip
    """Draw a row per node, by default for a few rounds in the middle of the first finished run; None without spans.

    `start` and `end` are seconds. ValueError if there is no such run or the window is empty.
    """
    run = one_run(results, algorithm, seed)
    if run is None or run.spans.empty:
        return None
    spec = spec_of(run)
    horizon = spec.horizon.time
    if start is None and end is None:
        start, end = middle_rounds(run.spans, run.messages, horizon)
    start, end = max(0.0, start or 0.0), min(horizon, horizon if end is None else end)
    if start >= end:
        raise ValueError(
            f"a timeline from {start:g} s to {end:g} s is empty: the run lasts {horizon:g} s; choose a window within it"
        )
    messages = within(run.messages.rename(columns={"sent": "start", "arrived": "end"}), start, end)
    computing = within(run.spans[run.spans["phase"] == "compute"], start, end)
    present = set(run.spans["node"]) | set(run.messages["source"]) | set(run.messages["target"])
    nodes = ordered_nodes(run, present)
    busy = {node: doing(node, messages, computing) for node in nodes}
    dense = max(len(starts) for times in busy.values() for starts, _ in times.values()) > MOST_BARS
    lines, notes = (messages.iloc[:0], CROWDED) if dense else _drawn(messages)
    digits = max(0, 1 - math.floor(math.log10(end - start)))
    title = f"Who waits for whom? {run_name(run)}, {start:.{digits}f} s to {end:.{digits}f} s"
    changes = _changes(run, start, end)
    room = sheet(run, title, 0.55 + 0.2 * len(nodes), width, [notes, *_in_words(run, start, end, changes)])
    (axes,) = panels(room, 1, 1)
    axes.set_xlim(start, end)
    axes.set_ylim(len(nodes) - 0.5, -0.5)
    for row, (node, times) in enumerate(busy.items()):
        (_heights if dense else _bars)(axes, row, node, times)
    _messages(axes, lines, nodes)
    for change in changes:
        axes.axvline(change, color=ALARM, linewidth=1, linestyle=(0, (4, 2)), zorder=4)
    axes.set_yticks(range(len(nodes)), short_names(nodes))
    axes.ticklabel_format(axis="x", useOffset=False)
    axes.set_xlabel("time (s)", fontsize=LABEL)
    phase_legend(room, Line2D([], [], color=INK, linewidth=0.8, label="message"))
    return room


def _bars(axes: Axes, row: int, node: str, doing: dict[str, Times]) -> None:
    """Draw a bar of waiting, on it one of transfers and computing, and on that one of computing."""
    start, end = axes.get_xlim()
    axes.barh(row, end - start, left=start, height=0.6, color=PHASE_COLOURS["wait"])
    for phase, (starts, ends) in doing.items():
        axes.broken_barh(
            list(zip(starts, ends - starts, strict=True)), (row - 0.3, 0.6),
            color=PHASE_COLOURS[phase], linewidth=0, label=f"{node} {phase}",
        )  # fmt: skip


def _heights(axes: Axes, row: int, node: str, doing: dict[str, Times]) -> None:
    """Draw shares per bin where bars could not be told apart: computing at the bottom, then transfers, then waiting."""
    edges, floor = np.linspace(*axes.get_xlim(), BINS + 1), row + 0.3
    shares = {"wait": np.ones(BINS)} | {phase: covered_shares(times, edges) for phase, times in doing.items()}
    for phase, share in shares.items():
        top = floor - 0.6 * share
        axes.stairs(top, edges, baseline=floor, fill=True, color=PHASE_COLOURS[phase], label=f"{node} {phase}")


def _drawn(messages: pd.DataFrame) -> tuple[pd.DataFrame, str]:
    """Return the messages to draw, and a note on the others."""
    heavy = large(messages)
    step = -(-len(heavy) // MOST_LINES) or 1
    note = "Lines are messages, from sender to receiver."
    if len(heavy) < len(messages):
        note += f" {len(messages) - len(heavy):,} small ones are not drawn."
    if step > 1:
        note += f" One in {step} of {len(heavy):,} messages is drawn."
    return heavy.iloc[::step], note


def _messages(axes: Axes, messages: pd.DataFrame, nodes: list[str]) -> None:
    """Draw lines from the edge of the sender's bar to that of the receiver's."""
    rows = {node: row for row, node in enumerate(nodes)}
    known = messages[messages["target"].isin(nodes)]
    source, target = (known[end].map(rows).to_numpy(float) for end in ("source", "target"))
    edge = 0.3 * np.sign(target - source)
    ends = np.stack([known["start"], source + edge, known["end"], target - edge], axis=1).reshape(-1, 2, 2)
    alpha = float(np.clip(200 / max(1, len(known)), 0.2, 0.8))
    axes.add_collection(LineCollection(list(ends), colors=INK, linewidths=0.8, alpha=alpha, zorder=3, label="messages"))


def _changes(run: Results, start: float, end: float) -> list[float]:
    """Return when links change within a window."""
    times = np.unique(run.changes["time"].to_numpy(float).round(2))
    return [float(time) for time in times if start < time < end]


def _in_words(run: Results, start: float, end: float, changes: list[float]) -> list[str]:
    """Explain the marks of changes, and name links that are slower than configured."""
    slow = _slow_links(run, [start, *changes, end])
    more = [f"{len(slow) - MOST_LINKS} more"] if len(slow) > MOST_LINKS else []
    notes = ["Links change at the dashed lines"] if len(changes) else []
    return notes + ([f"Slow links: {', '.join([*slow[:MOST_LINKS], *more])}"] if slow else [])


def _slow_links(run: Results, edges: list[float]) -> list[str]:
    """Describe slow links between successive `edges`, for example "w7's link 67x slower until 1200 s"."""
    spec, slow = spec_of(run), dict[tuple[str, str], float]()
    rates = port_rates(run, spec)
    for since, until in pairwise(edges):
        when = (f" from {since:g} s" if since > edges[0] else "") + (f" until {until:g} s" if until < edges[-1] else "")
        for port, factor in slow_ports(rates, since, until).items():
            key = link_name(spec.network, port), when
            slow[key] = max(factor, slow.get(key, 0.0))
    return [f"{name} {times_slower(factor)}{when}" for (name, when), factor in slow.items()]
