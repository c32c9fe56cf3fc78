"""Figures and reports, with the arguments that they took before `Comparison`."""

from __future__ import annotations

from collections.abc import Mapping
from pathlib import Path
from types import MappingProxyType

import numpy as np
import pandas as pd
from matplotlib.axes import Axes

from testbed.analysis.comparison import Curve
from testbed.analysis.figures import energy, metric_vs_time
from testbed.analysis.figures.drawing.styles import Style
from testbed.analysis.measures.curves import compute_mean_curve
from testbed.analysis.measures.summary import Summary
from testbed.analysis.report import build, curves
from testbed.analysis.report.plotly_helpers import Chart
from testbed.deprecated.comparison import build_comparison
from testbed.record.results import Results

COLOURS = ("#0072B2", "#D55E00", "#009E73", "#CC79A7", "#E69F00", "#56B4E9", "#000000")
"""Okabe-Ito colour-blind-safe palette, without yellow, which is too pale for lines on white."""
MARKER_SPACING = 0.12
"""Minimum distance between the markers of a curve, as a fraction of the axes width."""
MARKER_MARGIN = 0.03
"""Minimum distance of a marker from the frame, as a fraction of the axes height."""
MAX_HELD = 5
"""Number of algorithms whose held models a sentence lists."""
PHRASES = {
    r"\S+( \w?bit/s\S+)? \w?bit/s": r"a bandwidth of \g<0>",
    r"RTT( to the server)? (\d.*)": r"a round-trip time\1 of \2",
    r"loss (\d\S*%)": r"a packet loss of \1",
    r"(batch size|learning rate|momentum|weight decay) (\d.*)": r"a \1 of \2",
    r"modelled compute (\S+ ms)/step(.*)": r"a modelled time of \1 per step\2",
    r"slowdown (\S+)x": r"a slowdown factor of \1",
    r"stragglers (\S+)x": r"stragglers that are \1 times slower",
    r"cubic": "Cubic congestion control",
    r"bbr": "BBR congestion control",
    r"reno": "Reno congestion control",
}
"""Patterns of the short descriptions of settings, and their form in a sentence."""


def save_energy_figure(results: Results, out_dir: Path, summary: Summary | None = None) -> list[Path]:
    """Write the figure of the score against energy, and return its paths."""
    return energy.save_energy_figure(build_comparison(results, summary), out_dir)


def write_report(
    results: Results, path: Path, summary: Summary | None = None, descriptions: Mapping[str, str] = MappingProxyType({})
) -> Path:
    """Write the HTML report and return its path."""
    return build.write_report(build_comparison(results, summary), path, descriptions)


def plot_scores(results: Results, summary: Summary) -> list[Chart]:
    """Plot the score against each recorded quantity."""
    return curves.plot_scores(build_comparison(results, summary))


def draw_curves(axes: Axes, steps: pd.DataFrame, column: str, styles: dict[str, Style]) -> None:
    """Draw each algorithm's median and range against a column of `steps`, up to the end of its shortest run."""
    converted = []
    for label, runs in steps[steps[column] > 0].groupby("algorithm", sort=False):
        last = runs.groupby("seed")[column].max().min()
        curve = compute_mean_curve(runs, x=column)
        curve = curve[curve[column] <= last]
        if not curve.empty:
            converted.append(_convert_curve(str(label), curve, column))
    metric_vs_time.draw_curves(axes, converted, styles)


def draw_curve(axes: Axes, label: str, curve: pd.DataFrame, column: str, style: Style) -> None:
    """Draw a frame with the columns `column`, mean, low and high."""
    metric_vs_time.draw_curve(axes, _convert_curve(label, curve, column), style)


def _convert_curve(label: str, curve: pd.DataFrame, column: str) -> Curve:
    x, mean, low, high = (curve[name].to_numpy(float) for name in (column, "mean", "low", "high"))
    median = curve["median"].to_numpy(float) if "median" in curve else mean
    return Curve(label, 1, x, mean, low, high, median)  # drawing ignores the number of seeds


def place_markers(axes: Axes, styles: dict[str, Style]) -> None:
    """Draw markers along each curve, and omit markers that the frame would clip.

    Markers are staggered so that they do not overlap on nearby curves. The axis limits must be final.
    """
    to_axes = axes.transScale + axes.transLimits
    targets = [
        np.asarray(line.get_ydata())[0] for line in axes.get_lines() if line.get_gid() == metric_vs_time.TARGET_GID
    ]
    for line in axes.get_lines():
        if style := styles.get(str(line.get_label())):
            x, y = to_axes.transform(np.asarray(line.get_xydata())).T
            inside = np.flatnonzero((y > MARKER_MARGIN) & (y < 1 - MARKER_MARGIN) & (x <= 1))
            for target in targets:  # a marker on the target line would look like the time to target
                is_clear = abs(y[inside] - to_axes.transform((1, target))[1]) > MARKER_MARGIN
                if is_clear.any():
                    inside = inside[is_clear]
            next_x = x[inside[0]] + MARKER_SPACING * (0.3 * style.index % 1) if len(inside) else 0.0
            indices = list(inside[-1:]) if len(inside) and x[inside[-1]] < next_x else []
            for index in inside:
                if x[index] >= next_x:
                    indices.append(index)
                    next_x = x[index] + MARKER_SPACING
            line.set_marker(style.marker)
            line.set_markevery([int(index) for index in indices])


def spread_labels(positions: dict[str, float], gap: float) -> dict[str, float]:
    """Spread label positions within [0, 1] to be at least `gap` apart, preserving their order.

    Colliding labels form a block that is centred on the mean of their preferred positions.
    """
    blocks: list[list[str]] = []
    gap = min(gap, 1 / max(1, len(positions) - 1))

    def get_centre(block: list[str]) -> float:
        half = gap * (len(block) - 1) / 2
        return min(max(sum(positions[label] for label in block) / len(block), half), 1 - half)

    for label in sorted(positions, key=lambda name: (positions[name], name)):
        blocks.append([label])
        while len(blocks) > 1:
            below, above = blocks[-2:]
            if get_centre(above) - get_centre(below) >= gap * (len(below) + len(above)) / 2 - 1e-9:
                break
            blocks[-2:] = [below + above]
    return {
        label: get_centre(block) + gap * (index - (len(block) - 1) / 2)
        for block in blocks
        for index, label in enumerate(block)
    }
