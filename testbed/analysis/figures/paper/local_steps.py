"""Heat map of the number of local steps per worker and round."""

import numpy as np
import numpy.typing as npt
import pandas as pd
from matplotlib.colors import LogNorm, Normalize
from matplotlib.ticker import FuncFormatter, MaxNLocator

from testbed.analysis.comparison import Comparison
from testbed.analysis.figures.drawing import paper_layout as paper
from testbed.analysis.figures.drawing.paper_layout import CMAP, LABEL_SIZE, PAGE_WIDTH, SMALL_SIZE, PaperFigure
from testbed.analysis.figures.drawing.run_selection import select_run
from testbed.analysis.figures.drawing.styles import BLACK, LOG_SCALE_RATIO, get_styles
from testbed.analysis.figures.drawing.worker_groups import MAX_WORKERS, average_workers, describe_groups
from testbed.record.results import Results

STEPS_METRIC = "steps"
"""Name of the per-round scalar that holds a worker's step count, recorded by the worker or the server."""
STEPS_PARAM = "local_steps"
"""Hyperparameter of algorithms with a fixed number of local steps."""

MAX_SIMILAR_RATIO = 1.5
"""Maximum ratio between mean step counts for workers to be reported as similar."""


def plot_local_steps(results: Results | Comparison, width: float = PAGE_WIDTH) -> PaperFigure | None:
    """Plot the first finished run of each algorithm that records local steps, or return None if none does.

    The caption lists the step counts configured in the experiment file.
    """
    comparison = Comparison.of(results)
    results = comparison.results
    recorded = {label for label, _ in results.list_noted(STEPS_METRIC)}
    tables, styles = {}, get_styles(results)
    for label in dict.fromkeys(results.done["algorithm"]):
        if label in recorded:
            run = select_run(results, label)
            assert run is not None
            tables[label] = tabulate_steps(run)
    if not tables:
        return None
    seeds = sorted({int(results.done[results.done["algorithm"] == label]["seed"].iloc[0]) for label in tables})
    notes = [f"The panels show seed {', '.join(map(str, seeds))}, with each worker's median on the right"]
    hparams = {styles[label].name: spec.algorithm.hyper for (label, _), spec in results.specs.items()}
    if fixed := [f"{name} {params[STEPS_PARAM]}" for name, params in hparams.items() if STEPS_PARAM in params]:
        notes.append(f"configured local steps: {', '.join(fixed)}")
    num_workers = max(len(steps) for steps in tables.values())
    title = _format_title({styles[label].name: steps for label, steps in tables.items()})
    fig = paper.create_figure(
        comparison,
        title,
        0.3 + len(tables) * (0.4 + 0.14 * min(num_workers, MAX_WORKERS)),
        width,
        [*notes, describe_groups(num_workers)],
    )
    tables = {label: average_workers(steps) for label, steps in tables.items()}
    norm = _build_norm(tables)
    grid = paper.add_panels(fig, len(tables), 1)
    for axes, (label, steps) in zip(grid, tables.items(), strict=True):
        cells = steps.to_numpy(float)
        extent = (0.5, cells.shape[1] + 0.5, len(cells) - 0.5, -0.5)
        axes.imshow(cells, cmap=CMAP, norm=norm, aspect="auto", interpolation="none", extent=extent)
        paper.set_title(axes, styles[label].name, styles[label].colour)
        axes.set_yticks(range(len(steps)), list(steps.index))
        axes.xaxis.set_major_locator(MaxNLocator(8, integer=True))
        axes.tick_params(labelbottom=True)
        for row, median in enumerate(np.nanmedian(cells, axis=1)):
            transform = axes.get_yaxis_transform()
            axes.text(
                1.01, row, f"{round(median, 1):g}", transform=transform, fontsize=SMALL_SIZE, color=BLACK, va="center"
            )
    grid[-1].set_xlabel("Round", fontsize=LABEL_SIZE)
    colour_bar = paper.add_colour_bar(fig, grid, norm, FuncFormatter(lambda steps, _: f"{steps:g}"))
    colour_bar.set_label("Local steps", fontsize=LABEL_SIZE)
    return fig


def tabulate_steps(run: Results) -> pd.DataFrame:
    """Return a run's local steps as a worker-by-round table. Rounds start at 1, and unfinished rounds are NaN."""
    records = run.notes[run.notes["name"] == STEPS_METRIC].sort_values("time", kind="stable")
    records = records.assign(worker=records["peer"].where(records["peer"] != "", records["node"]))
    numbered = records.assign(round=records.groupby("worker").cumcount() + 1)
    steps = numbered.pivot(index="worker", columns="round", values="value")
    spec = next(iter(run.specs.values()))
    return steps.reindex([worker for worker in spec.network.workers if worker in steps.index])


def _build_norm(tables: dict[str, pd.DataFrame]) -> Normalize:
    """Return a colour scale shared by all panels, logarithmic if the values span a wide range."""
    values: npt.NDArray[np.float64] = np.concatenate([steps.to_numpy(float).ravel() for steps in tables.values()])
    low, high = max(1.0, float(np.nanmin(values))), max(2.0, float(np.nanmax(values)))
    return LogNorm(low, high, clip=True) if high > LOG_SCALE_RATIO * low else Normalize(min(low, high - 1), high)


def _format_title(tables: dict[str, pd.DataFrame]) -> str:
    """Describe the range of step counts over workers, or over rounds if the workers are similar."""
    ranges = []
    for label, steps in tables.items():
        means, rounds = {str(worker): float(row.mean()) for worker, row in steps.iterrows()}, steps.median()
        high, low = max(means, key=means.__getitem__), min(means, key=means.__getitem__)
        if means[high] > MAX_SIMILAR_RATIO * means[low]:
            ranges.append(f"{label} {means[low]:.3g} ({low}) to {means[high]:.3g} ({high}) on average")
        else:
            ranges.append(f"{label} {rounds.min():.3g} to {rounds.max():.3g}, similar for all workers")
    return "Local steps per round: " + "; ".join(ranges)
