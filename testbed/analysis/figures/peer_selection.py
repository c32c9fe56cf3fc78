"""Which peers workers pull models from over time, as links change."""

from __future__ import annotations

from dataclasses import replace

import numpy as np
import numpy.typing as npt
import pandas as pd
from matplotlib.collections import LineCollection
from matplotlib.colors import Normalize
from matplotlib.ticker import PercentFormatter

from testbed.analysis.figures.link_rates import port_rates, ports_between, slow_ports, steady_periods
from testbed.analysis.figures.paper_layout import LABEL, PAGE, PALE_TO_DARK, Sheet, colour_bar, heading, panels, sheet
from testbed.analysis.figures.run_selection import one_run, run_name, spec_of
from testbed.analysis.figures.styles import ALARM
from testbed.analysis.measures.curves import RUN
from testbed.record.results import Results

Matrix = npt.NDArray[np.float64]

PULLED, PLANNED = "weight", "chance"
"""names of NetMax's notes for every pull and every plan; the note's peer is the worker pulled from."""
COLUMNS, PAIRS, MOST_PANELS = 5, 3, 15
"""COLUMNS and PAIRS are periods in a row of a page, without and with a plan beside each."""
NARROW_COLUMNS, NARROW_PAIRS, NARROW_PANELS = 3, 1, 6
"""The same in a column."""


def policy(
    results: Results, algorithm: str | None = None, seed: int | None = None, width: float = PAGE
) -> Sheet | None:
    """Draw how often each worker pulled from each other one, a panel for every period between changes of links.

    Where plans were recorded, the planned probabilities are beside it. Shows the first finished run that noted pulls
    between workers, of that algorithm and seed if given; None if there is none.
    """
    noted = results.done.merge(_pulls(results.notes)[RUN].drop_duplicates(), on=RUN)
    run = one_run(replace(results, runs=noted), algorithm, seed)
    if run is None:
        return None
    spec = spec_of(run)
    workers, offered = list(spec.network.workers), port_rates(run, spec)
    planned = (run.notes["name"] == PLANNED).any()
    columns, pairs, most = COLUMNS, PAIRS, MOST_PANELS
    if width < PAGE:
        columns, pairs, most = NARROW_COLUMNS, NARROW_PAIRS, NARROW_PANELS
    spans = steady_periods(run, spec.horizon.time, most, 2 * pairs if planned else columns)
    parts = [shares(run, workers, *span) for span in spans]
    slow = [_over_slow_links(run, workers, set(slow_ports(offered, *span))) for span in spans]
    cells = []
    for span, part, framed in zip(spans, parts, slow, strict=True):
        when = "{:.0f}\N{EN DASH}{:.0f} s".format(*span)
        cells += [(when, chances(run, workers, *span), framed)] if planned else []
        cells += [("pulled" if planned else when, part, framed)]
    notes = "Each row shows how a worker's pulls in that period were split among its peers."
    if planned:
        notes = "A panel named by a period shows the plan, with steps without a pull on the diagonal, and the one "
        notes += "after it how each worker's pulls were split."
    notes += " Framed in red: the path from that peer crossed a slowed link." if any(map(np.any, slow)) else ""
    rows = -(-len(spans) // (pairs if planned else columns))
    room = sheet(run, _finding(run, parts, slow), 0.4 + 1.4 * rows, width, [notes])
    drawn = panels(room, len(cells), -(-len(spans) // rows) * len(cells) // len(spans), sharex=True, sharey=True)
    scale = Normalize(0, max(float(np.nanmax(part, initial=0.01)) for _, part, _ in cells))
    for axes, (title, part, framed) in zip(drawn, cells, strict=True):
        axes.imshow(part, cmap=PALE_TO_DARK, norm=scale)
        axes.add_collection(LineCollection(outline(framed), colors=ALARM, linewidths=1, label="slowed"))
        heading(axes, title)
        axes.set_xticks(range(len(workers)), workers, rotation=90)
        axes.set_yticks(range(len(workers)), workers)
    room.supxlabel("pulled from", fontsize=LABEL)
    room.supylabel("worker", fontsize=LABEL)
    colour_bar(room, drawn, scale, PercentFormatter(1.0, 0, symbol=" %"))
    return room


def _pulls(notes: pd.DataFrame) -> pd.DataFrame:
    """Select pulls between workers: servers that weight updates use the same name for another note."""
    pulls = notes[(notes["name"] == PULLED) & (notes["peer"] != "")]
    return pulls[pulls["node"].isin(pulls["peer"].unique())]


def shares(run: Results, workers: list[str], start: float, end: float) -> Matrix:
    """Return how each worker's pulls between two moments were split among its peers; NaN for one without any."""
    pulls = _pulls(run.notes)
    now = pulls[(pulls["time"] >= start) & (pulls["time"] < end)]
    counts = pd.crosstab(now["node"], now["peer"]).reindex(index=workers, columns=workers, fill_value=0)
    totals = counts.sum(axis=1).replace(0, np.nan)
    split: Matrix = counts.div(totals, axis=0).to_numpy(float)
    return split


def chances(run: Results, workers: list[str], start: float, end: float) -> Matrix:
    """Return the planned probability of each worker pulling from each peer, as means between two moments.

    On the diagonal are steps without a pull. Until its first plan a worker pulls from all others alike.
    """
    size, plans = len(workers), run.notes[run.notes["name"] == PLANNED]
    planned = np.empty((size, size))
    for row, (own, worker) in enumerate(zip(1 - np.eye(size), workers, strict=True)):
        # The order of plans that came at the same moment is unknown, so take their mean.
        mine = plans[plans["node"] == worker].pivot_table(index="time", columns="peer", values="value")
        rows = np.vstack([own / max(1, size - 1), mine.reindex(columns=workers).to_numpy(float)])
        times = np.clip([0.0, *mine.index, np.inf], start, end)
        planned[row] = np.diff(times) @ rows / (end - start)
    return planned


def _over_slow_links(run: Results, workers: list[str], slow: set[str]) -> npt.NDArray[np.bool_]:
    """Whether a model that the row's worker pulls from the column's crosses one of these ports."""
    network = spec_of(run).network
    return np.array([
        [a != b and not slow.isdisjoint(ports_between(network, b, a)) for b in workers] for a in workers
    ])  # fmt: skip


def outline(cells: npt.NDArray[np.bool_]) -> list[Matrix]:
    """Return lines around each area of true cells, in image coordinates."""
    padded = np.pad(cells, 1)
    across, down = np.nonzero(padded[1:] != padded[:-1]), np.nonzero(padded[:, 1:] != padded[:, :-1])
    lines = [np.array([[x - 1.5, y - 0.5], [x - 0.5, y - 0.5]]) for y, x in zip(*across, strict=True)]
    return lines + [np.array([[x - 0.5, y - 1.5], [x - 0.5, y - 0.5]]) for y, x in zip(*down, strict=True)]


def _finding(run: Results, parts: list[Matrix], slow: list[npt.NDArray[np.bool_]]) -> str:
    """Compare how often workers pull over slowed links with a uniform choice of peers.

    Only workers with a choice count, whose paths to some peers are slowed and to others not.
    """
    rows = [
        (share[framed].sum(), framed.sum() / (len(share) - 1))
        for part, frames in zip(parts, slow, strict=True)
        for share, framed in zip(part, frames, strict=True)
        if 0 < framed.sum() < len(share) - 1 and not np.isnan(share).any()
    ]
    if not rows:
        return f"Whom do workers pull from? {run_name(run)}"
    actual, uniform = (100 * float(np.mean(column)) for column in zip(*rows, strict=True))
    return (
        f"{run_name(run)}: where there is a choice, {actual:.0f} % of pulls cross a slowed link; "
        f"with uniform choice it would be {uniform:.0f} %"
    )
