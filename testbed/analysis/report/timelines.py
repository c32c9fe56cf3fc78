"""Who waits for whom: a few rounds of every algorithm, drawn as SVG that needs no script.

Shapes are stretched to the width of the page; names and times stand beside them as text, so that they stay legible.
"""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass

import numpy as np
import pandas as pd
from matplotlib.ticker import MaxNLocator

from testbed.analysis.figures.paper_layout import short_names
from testbed.analysis.figures.run_selection import ordered_nodes, spec_of
from testbed.analysis.measures.activity import doing, large, middle_rounds, within
from testbed.analysis.measures.intervals import Numbers, Times, covered_shares
from testbed.analysis.measures.stragglers import awaited_messages
from testbed.record.results import Results

Window = tuple[float, float]
"""Start and end in seconds of the run."""

WIDE = 1000
"""units of the drawing from its start to its end."""
ROOMY, TIGHT = 16, 8
"""pixels of a row: with few nodes, and with more than `FEW`."""
FEW = 24
LETTERS = 14
"""pixels that a name needs."""
MOST_LINES = 500
"""messages drawn; more could not be told apart."""
MOST_BARS, BINS = 250, 250
"""bars of a row that can be told apart; with more, heights show their share of each bin."""
LEAST = 0.5
"""part of an algorithm's own rounds that a window shared with quicker ones shows at least."""
QUICKER = 4
"""times as many rounds as usual that the quickest algorithm may show."""


@dataclass(frozen=True)
class Timeline:
    """One algorithm's drawing; shapes are SVG path data."""

    algorithm: str
    seed: int
    height: int
    """pixels, as many as units of the drawing."""
    row: int
    """pixels of a row."""
    names: list[str]
    """of every `step`-th node."""
    step: int
    waiting: str
    transferring: str
    computing: str
    messages: str
    faint: float
    """opacity of the lines of `messages`."""
    awaited: str
    """the messages for which rounds waited."""
    changes: str
    """moments at which links changed."""
    ticks: list[tuple[float, str]]
    """Percent of the width, and the time there."""


def timelines(runs: Mapping[str, Results]) -> dict[str, Timeline]:
    """Draw one run of each algorithm, by label; those without records of their nodes are left out."""
    runs = {label: run for label, run in runs.items() if len(run.spans)}
    ends = {label: spec_of(run).horizon.time for label, run in runs.items()}
    own = {label: middle_rounds(run.spans, run.messages, ends[label]) for label, run in runs.items()}
    return {label: _timeline(label, runs[label], window) for label, window in alike(own, ends).items()}


def alike(own: Mapping[str, Window], ends: Mapping[str, float]) -> dict[str, Window]:
    """Make windows equally long where possible, so that one can compare them; `ends` are those of the runs.

    The slowest rounds count, unless the quickest algorithm would then show more than `QUICKER` times its own window.
    Even so, every algorithm shows at least the part `LEAST` of its own.
    """
    lengths = [end - start for start, end in own.values()]
    common = min(max(lengths, default=0.0), QUICKER * min(lengths, default=0.0))
    windows = {}
    for label, (start, end) in own.items():
        length = min(max(common, LEAST * (end - start)), ends[label])
        first = min(start, ends[label] - length)
        windows[label] = (first, first + length)
    return windows


def _timeline(label: str, run: Results, window: Window) -> Timeline:
    start, end = window
    messages = within(run.messages.rename(columns={"sent": "start", "arrived": "end"}), start, end)
    computing = within(run.spans[run.spans["phase"] == "compute"], start, end)
    nodes = ordered_nodes(run, set(run.spans["node"]) | set(run.messages["source"]) | set(run.messages["target"]))
    busy = [doing(node, messages, computing) for node in nodes]
    crowded = max(len(starts) for each in busy for starts, _ in each.values()) > MOST_BARS
    row = ROOMY if len(nodes) <= FEW else TIGHT
    step = -(-LETTERS // row)
    draw = _heights if crowded else _bars
    shapes = {
        phase: "".join(draw(each[phase], place * row, row, window) for place, each in enumerate(busy))
        for phase in ("transfer", "compute")
    }
    lines = large(messages)
    lines = lines.iloc[:: -(-len(lines) // MOST_LINES) or 1]
    places = {node: row * (place + 0.5) for place, node in enumerate(nodes)}
    times = np.unique(run.changes["time"].to_numpy(float))
    return Timeline(
        algorithm=label,
        seed=int(run.runs["seed"].iloc[0]),
        height=row * len(nodes),
        row=row,
        names=short_names(nodes)[::step],
        step=step,
        waiting="".join(_bars((np.array([start]), np.array([end])), n * row, row, window) for n in range(len(nodes))),
        transferring=shapes["transfer"],
        computing=shapes["compute"],
        messages="" if crowded else _lines(lines, places, row, window),
        faint=round(float(np.clip(60 / max(1, len(lines)), 0.15, 0.6)), 2),
        awaited=_lines(_awaited(run, window), places, row, window),
        changes="".join(
            f"M{x:.1f} 0V{row * len(nodes)}" for x in _across(times[(times > start) & (times < end)], window)
        ),
        ticks=[
            (round(100 * (tick - start) / (end - start), 2), f"{round(tick, 6):.10g}")
            for tick in MaxNLocator(5, steps=[1, 2, 5, 10]).tick_values(start, end)
            if start <= tick <= end
        ],
    )


def _awaited(run: Results, window: Window) -> pd.DataFrame:
    """Return the messages under way in the window that a round waited for last."""
    start, end = window
    before, after = start - (end - start), end + (end - start)  # what a wait begins with, and what follows it
    spans = run.spans[(run.spans["start"] < after) & (run.spans["end"] > before)]
    messages = run.messages[(run.messages["sent"] < after) & (run.messages["arrived"] > before)]
    if spans.empty or messages.empty:
        return pd.DataFrame(columns=["source", "target", "start", "end"])
    found = awaited_messages(spans, messages).rename(columns={"sent": "start", "arrived": "end"})
    return found[(found["start"] < end) & (found["end"] > start)]


def _across(times: Numbers, window: Window) -> Numbers:
    start, end = window
    return np.clip(WIDE * (times - start) / (end - start), 0, WIDE)


def _bars(times: Times, top: int, row: int, window: Window) -> str:
    """Draw a rectangle for each interval, with a little room between rows."""
    thick = row - max(1, row // 5)
    starts, ends = (_across(np.asarray(each, float), window) for each in times)
    return "".join(
        f"M{a:.1f} {top}h{max(b - a, 0.3):.1f}v{thick}h{min(a - b, -0.3):.1f}z"
        for a, b in zip(starts, ends, strict=True)
    )


def _heights(times: Times, top: int, row: int, window: Window) -> str:
    """Draw steps as high as the share of each bin that lies within the intervals."""
    thick, wide = row - max(1, row // 5), WIDE / BINS
    shares = covered_shares(times, np.linspace(*window, BINS + 1))
    steps = "".join(f"V{top + thick * (1 - share):.1f}h{wide:g}" for share in shares)
    return f"M0 {top + thick}{steps}V{top + thick}z"


def _lines(messages: pd.DataFrame, places: Mapping[str, float], row: int, window: Window) -> str:
    """Draw a line from the edge of the sender's bar to that of the receiver's."""
    start, end = window
    parts = []
    for source, target, sent, arrived in messages[["source", "target", "start", "end"]].itertuples(index=False):
        if source == target or source not in places or target not in places:
            continue
        edge = 0.4 * row * (1 if places[target] > places[source] else -1)
        (x, further) = (WIDE * (time - start) / (end - start) for time in (sent, arrived))
        parts.append(f"M{x:.1f} {places[source] + edge:.1f}L{further:.1f} {places[target] - edge:.1f}")
    return "".join(parts)
