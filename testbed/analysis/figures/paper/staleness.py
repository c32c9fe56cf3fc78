"""Histogram of update staleness, measured when the server applies each update."""

from collections import defaultdict

import numpy as np
from matplotlib.ticker import MaxNLocator, PercentFormatter

from testbed.analysis.comparison import Comparison
from testbed.analysis.figures.drawing import paper_layout as paper
from testbed.analysis.figures.drawing.paper_layout import LABEL_SIZE, PAGE_WIDTH, PaperFigure
from testbed.analysis.figures.drawing.styles import BLACK, get_styles
from testbed.record.results import Results

STALENESS_METRIC = "staleness"
"""Name of the logged scalar that counts the model versions published since the worker fetched its copy."""
MAX_BINS = 40
CLIP_QUANTILE = 0.99
"""Quantile at which the axis ends. Larger values are counted in the last bin."""


def plot_staleness(results: Results | Comparison, width: float = PAGE_WIDTH) -> PaperFigure | None:
    """Plot a staleness histogram for each algorithm that records staleness, or return None if none does."""
    comparison = Comparison.of(results)
    results = comparison.results
    groups = defaultdict(list)
    for label, seed in results.list_noted(STALENESS_METRIC):
        records = results.read_rows("notes", (label, seed), "name", "value")
        groups[label].append(records["value"][records["name"] == STALENESS_METRIC].to_numpy(float))
    samples = {label: np.concatenate(groups[label]) for label in results.algorithms if label in groups}
    if not samples:
        return None
    end = max(float(np.quantile(values, CLIP_QUANTILE)) for values in samples.values())
    bin_width = max(1, -(-int(end + 1) // MAX_BINS))
    edges = np.arange(0, end + 1 + bin_width, bin_width) - 0.5  # centre the bins on integers
    maximum = max(values.max() for values in samples.values())
    notes = ["Staleness counts the global model updates between a worker's pull and the application of its update"]
    if maximum > edges[-1]:
        notes.append(f"the last bin includes all larger values, up to {maximum:g}")
    medians = {label: float(np.median(values)) for label, values in samples.items()}
    styles = get_styles(results)
    title = "Median staleness: " + ", ".join(f"{styles[label].name} {value:g}" for label, value in medians.items())
    fig = paper.create_figure(comparison, title, 0.45 + 0.95 * len(samples), width, notes)
    grid = paper.add_panels(fig, len(samples), 1, sharex=True)
    for axes, (label, values) in zip(grid, samples.items(), strict=True):
        clipped = np.minimum(values, edges[-1] - bin_width / 2)
        fractions = np.histogram(clipped, edges)[0] / len(values)
        axes.bar(edges[:-1] + bin_width / 2, fractions, width=0.9 * bin_width, color=styles[label].colour)
        axes.axvline(medians[label], color=BLACK, linewidth=1, linestyle=(0, (3, 2)))
        paper.set_title(axes, styles[label].name, styles[label].colour, f"max {values.max():g}")
        axes.yaxis.set_major_formatter(PercentFormatter(1.0, decimals=0))
        axes.yaxis.set_major_locator(MaxNLocator(3))
    grid[-1].xaxis.set_major_locator(MaxNLocator(8, integer=True))
    grid[-1].set_xlim(edges[0], edges[-1])
    grid[-1].set_xlabel("Staleness (model versions)", fontsize=LABEL_SIZE)
    fig.supylabel("Fraction of updates", fontsize=LABEL_SIZE)
    return fig
