"""Local steps of each worker in each round."""

from __future__ import annotations

import numpy as np
import numpy.typing as npt
import pandas as pd
from matplotlib.colors import LogNorm, Normalize
from matplotlib.ticker import FuncFormatter, MaxNLocator

from testbed.analysis.figures.paper_layout import (
    LABEL,
    PAGE,
    PALE_TO_DARK,
    SMALL,
    Sheet,
    colour_bar,
    heading,
    panels,
    sheet,
)
from testbed.analysis.figures.run_selection import one_run
from testbed.analysis.figures.styles import INK, LOG_FROM, styles_of
from testbed.record.results import Results

STEPS = "steps"
"""name of the note that a worker writes for every round, or a server about that worker."""
FIXED = "local_steps"
"""hyper-parameter of algorithms with a constant number of steps."""

ALIKE = 1.5
"""ratio of workers' averages up to which they count as alike."""


def local_steps(results: Results, width: float = PAGE) -> Sheet | None:
    """Draw a row per worker and a column per round, for each algorithm that notes its steps; None where none does.

    Shows each algorithm's first finished run. The numbers in the experiment file are listed in the caption.
    """
    noted = results.notes[results.notes["name"] == STEPS]
    steps_of = {}
    for label in dict.fromkeys(results.done["algorithm"]):
        if label in set(noted["algorithm"]):
            run = one_run(results, label)
            assert run is not None  # it is done
            steps_of[label] = by_round(run)
    if not steps_of:
        return None
    seeds = sorted({int(results.done[results.done["algorithm"] == label]["seed"].iloc[0]) for label in steps_of})
    notes = f"Seed {', '.join(map(str, seeds))}. On the right, each worker's median."
    fixed = {run.algorithm.label: run.algorithm.hyper[FIXED] for run in results.specs.values()
             if FIXED in run.algorithm.hyper}  # fmt: skip
    if fixed:
        notes += " In the experiment file: " + ", ".join(f"{label} {steps}" for label, steps in fixed.items())
    workers = max(len(steps) for steps in steps_of.values())
    room = sheet(results, _finding(steps_of), 0.3 + len(steps_of) * (0.4 + min(0.14 * workers, 4)), width, [notes])
    norm = _scale(steps_of)
    drawn = panels(room, len(steps_of), 1)
    for axes, (label, steps) in zip(drawn, steps_of.items(), strict=True):
        cells = steps.to_numpy(float)
        extent = (0.5, cells.shape[1] + 0.5, len(cells) - 0.5, -0.5)
        axes.imshow(cells, cmap=PALE_TO_DARK, norm=norm, aspect="auto", interpolation="none", extent=extent)
        heading(axes, label, styles_of(results.algorithms, results.controls)[label].colour)
        axes.set_yticks(range(len(steps)), list(steps.index))
        axes.xaxis.set_major_locator(MaxNLocator(8, integer=True))
        axes.tick_params(labelbottom=True)
        for row, middle in enumerate(np.nanmedian(cells, axis=1)):
            place = axes.get_yaxis_transform()
            axes.text(1.01, row, f"{middle:g}", transform=place, fontsize=SMALL, color=INK, va="center")
    drawn[-1].set_xlabel("round", fontsize=LABEL)
    colour_bar(room, drawn, norm, FuncFormatter(lambda steps, _: f"{steps:g}")).set_label("local steps", fontsize=LABEL)
    return room


def by_round(run: Results) -> pd.DataFrame:
    """Return one run's local steps, a row per worker and a column per round from 1; NaN for unfinished rounds."""
    noted = run.notes[run.notes["name"] == STEPS].sort_values("time", kind="stable")
    noted = noted.assign(worker=noted["peer"].where(noted["peer"] != "", noted["node"]))
    numbered = noted.assign(round=noted.groupby("worker").cumcount() + 1)
    steps = numbered.pivot(index="worker", columns="round", values="value")
    spec = next(iter(run.specs.values()))
    return steps.reindex([worker for worker in spec.network.workers if worker in steps.index])


def _scale(steps_of: dict[str, pd.DataFrame]) -> Normalize:
    """Return one colour scale for all panels; logarithmic where the numbers differ by orders of magnitude."""
    every: npt.NDArray[np.float64] = np.concatenate([steps.to_numpy(float).ravel() for steps in steps_of.values()])
    low, high = max(1.0, float(np.nanmin(every))), max(2.0, float(np.nanmax(every)))
    return LogNorm(low, high, clip=True) if high > LOG_FROM * low else Normalize(min(low, high - 1), high)


def _finding(steps_of: dict[str, pd.DataFrame]) -> str:
    """Give the range between workers, or between rounds where workers are alike."""
    ranges = []
    for label, steps in steps_of.items():
        means, rounds = {str(worker): float(own.mean()) for worker, own in steps.iterrows()}, steps.median()
        most, least = max(means, key=means.__getitem__), min(means, key=means.__getitem__)
        if means[most] > ALIKE * means[least]:
            ranges.append(f"{label} {means[least]:.3g} ({least}) to {means[most]:.3g} ({most}) on average")
        else:
            ranges.append(f"{label} {rounds.min():.3g} to {rounds.max():.3g}, similar for all workers")
    return "Local steps per round: " + "; ".join(ranges)
