"""Staleness of gradients and models when the server applies them."""

from __future__ import annotations

import numpy as np
from matplotlib.ticker import MaxNLocator, PercentFormatter

from testbed.analysis.figures.paper_layout import LABEL, PAGE, Sheet, heading, panels, sheet
from testbed.analysis.figures.styles import INK, styles_of
from testbed.record.results import Results

NOTE = "staleness"
"""name of the algorithms' note: versions of the model published since a worker received its own."""
MOST_BINS = 40
TAIL = 0.99
"""share of updates within the axis; the last bar holds the rest."""


def staleness(results: Results, width: float = PAGE) -> Sheet | None:
    """Draw a histogram of staleness, a panel for each algorithm that notes it; None where none does."""
    noted = results.notes[results.notes["name"] == NOTE]
    values_of = {
        label: noted["value"][noted["algorithm"] == label].to_numpy(float)
        for label in results.algorithms
        if label in set(noted["algorithm"])
    }
    if not values_of:
        return None
    end = max(float(np.quantile(values, TAIL)) for values in values_of.values())
    bin_width = max(1, -(-int(end + 1) // MOST_BINS))
    edges = np.arange(0, end + 1 + bin_width, bin_width) - 0.5  # whole numbers lie in the middle
    last = max(values.max() for values in values_of.values())
    notes = "Staleness: versions of the global model between the one a worker started from and the one it updates."
    notes += f" The last bar holds everything older, up to {last:g}." if last > edges[-1] else ""
    medians = {label: float(np.median(values)) for label, values in values_of.items()}
    title = "Median staleness of updates, in versions: " + ", ".join(
        f"{label} {age:g}" for label, age in medians.items()
    )
    room = sheet(results, title, 0.45 + 0.95 * len(values_of), width, [notes])
    drawn = panels(room, len(values_of), 1, sharex=True)
    for axes, (label, values) in zip(drawn, values_of.items(), strict=True):
        inside = np.minimum(values, edges[-1] - bin_width / 2)
        shares = np.histogram(inside, edges)[0] / len(values)
        axes.bar(
            edges[:-1] + bin_width / 2,
            shares,
            width=0.9 * bin_width,
            color=styles_of(results.algorithms, results.controls)[label].colour,
        )
        axes.axvline(medians[label], color=INK, linewidth=1, linestyle=(0, (3, 2)))
        heading(axes, label, styles_of(results.algorithms, results.controls)[label].colour, f"at most {values.max():g}")
        axes.yaxis.set_major_formatter(PercentFormatter(1.0, decimals=0, symbol=" %"))
        axes.yaxis.set_major_locator(MaxNLocator(3))
    drawn[-1].xaxis.set_major_locator(MaxNLocator(8, integer=True))
    drawn[-1].set_xlim(edges[0], edges[-1])
    drawn[-1].set_xlabel("versions", fontsize=LABEL)
    room.supylabel("share of updates", fontsize=LABEL)
    return room
