"""How every worker spends its time, a panel for each algorithm."""

from __future__ import annotations

import pandas as pd
from matplotlib.axes import Axes
from matplotlib.ticker import PercentFormatter

from testbed.analysis.figures.paper_layout import (
    LABEL,
    PAGE,
    PHASE_COLOURS,
    Sheet,
    heading,
    panels,
    phase_legend,
    sheet,
)
from testbed.analysis.figures.styles import styles_of
from testbed.analysis.measures.phases import PHASES
from testbed.analysis.text.explanation import workers_time
from testbed.record.results import Results

COLUMNS, NARROW_COLUMNS = 4, 2
"""panels in a row, on a page and in a column."""
MOST_HEIGHT = 7.5
"""inches of all panels together."""


def breakdown(results: Results, width: float = PAGE) -> Sheet | None:
    """Draw shares of computing, transfers and waiting as a bar per worker, means over seeds; None without spans."""
    if results.done.empty:
        return None
    spec = next(iter(results.specs.values()))
    shares = workers_time(results, spec.horizon.time)
    if shares.empty:
        return None
    means = {
        label: shares[shares["algorithm"] == label].set_index("node")[list(PHASES)]
        for label in results.algorithms
        if label in set(shares["algorithm"])
    }
    workers = [worker for worker in spec.network.workers if worker in set(shares["node"])]
    notes = ["Transfer: not computing, with a message from or to the worker in flight. Wait: the rest."]
    if results.done["seed"].nunique() > 1:
        notes[0] += " Means over seeds."
    columns = COLUMNS if width == PAGE else NARROW_COLUMNS
    rows = -(-len(means) // columns)
    each = min(0.3 + min(0.13 * len(workers), 2.5), MOST_HEIGHT / rows)
    ranked = {label: frame for label, frame in means.items() if label not in results.controls}
    room = sheet(results, _finding(ranked or means), 0.5 + rows * each, width, notes)
    drawn = panels(room, len(means), columns, sharex=True, sharey=True)
    for axes, (label, frame) in zip(drawn, means.items(), strict=True):
        _bars(axes, frame.reindex(workers))
        share = f"{100 * frame['compute'].mean():.0f} %"
        heading(
            axes, label, styles_of(results.algorithms, results.controls)[label].colour, share, PHASE_COLOURS["compute"]
        )
    drawn[0].set_ylim(len(workers) - 0.4, -0.6)
    drawn[0].set_yticks(range(len(workers)), workers)
    room.supxlabel("share of the run's time", fontsize=LABEL)
    phase_legend(room)
    return room


def _finding(means: dict[str, pd.DataFrame]) -> str:
    """Compare the algorithms whose workers compute most and least."""
    computing = {label: float(frame["compute"].mean()) for label, frame in means.items()}
    most, least = max(computing, key=computing.__getitem__), min(computing, key=computing.__getitem__)
    rest = {phase: float(means[least][phase].mean()) for phase in PHASES}
    if most == least:
        parts = ", ".join(f"{100 * share:.0f} % {phase}" for phase, share in rest.items())
        return f"Where the workers' time goes under {most}: {parts}"
    why = "transfers" if rest["transfer"] > rest["wait"] else "waiting for others"
    return (
        f"Workers compute {100 * computing[most]:.0f} % of the time under {most}, {100 * computing[least]:.0f} % "
        f"under {least}: the rest is mostly {why}"
    )


def _bars(axes: Axes, shares: pd.DataFrame) -> None:
    """Draw a bar per worker: computing, transfers and waiting from left to right."""
    left = pd.Series(0.0, index=shares.index)
    for phase in PHASES:
        axes.barh(range(len(shares)), shares[phase], left=left, height=0.8, color=PHASE_COLOURS[phase], label=phase)
        left = left + shares[phase]
    axes.set_xlim(0, 1)
    axes.set_xticks([0, 0.5, 1])
    axes.xaxis.set_major_formatter(PercentFormatter(1.0, decimals=0, symbol=" %"))
