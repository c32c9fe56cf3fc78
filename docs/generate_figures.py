"""Draw the figures of link-speed.md and language.md, and the performance profile of atlas.md.

They come from the summaries in results/published, except for that of language.md. It comes from the first table of its
page, because those runs are not stored.
"""

from __future__ import annotations

import re
from pathlib import Path

from matplotlib.figure import Figure
from matplotlib.ticker import FuncFormatter, NullLocator

from testbed.analysis.figures.link_speed import draw_panels
from testbed.analysis.figures.paper_layout import LABEL_SIZE, PAGE_WIDTH, add_panels
from testbed.analysis.figures.performance_profile import plot_performance_profile
from testbed.analysis.figures.styles import COLOURS
from testbed.runner.studies.link_speed_tables import group_by_path
from testbed.runner.studies.published import read_publication

DOCS = Path(__file__).resolve().parent
SUMMARIES = DOCS.parent / "results" / "published"
DPI = 200
LANGUAGE_ROW = re.compile(r"^\| (.+?) \| ([\d,]+) s \|.*\| ([\d,.]+) GB \|$", re.MULTILINE)
"""Matches the method, the time to target and the total traffic."""


def plot_link_speed() -> Figure:
    paths = group_by_path(*(read_publication(SUMMARIES / f"{name}.json") for name in ("link-speed", "link-speed-loss")))
    figure = Figure(figsize=(PAGE_WIDTH, 2.6), layout="constrained")
    draw_panels(figure, {f"RTT {path}": curves for path, curves in paths.items()}, len(paths), {})
    return figure


def plot_language() -> Figure:
    methods, *columns = zip(*LANGUAGE_ROW.findall((DOCS / "language.md").read_text()), strict=True)
    names = [re.sub(r"[`\[]|\]\(.*\)", "", method) for method in methods]
    figure = Figure(figsize=(PAGE_WIDTH, 2.7), layout="constrained")
    time, traffic = add_panels(figure, 2, 2, sharey=True)
    for axes, cells in zip((time, traffic), columns, strict=True):
        values = [float(cell.replace(",", "")) for cell in cells]
        axes.plot(values, names, "o", color=COLOURS[0], markersize=5)
        axes.grid(color="#e6e6e6", linewidth=0.6)
    time.set_xlim(left=0)
    time.invert_yaxis()
    time.set_xlabel("time to perplexity 5.5 (s)", fontsize=LABEL_SIZE)
    traffic.set_xscale("log")
    traffic.set_xlim(left=1)
    traffic.xaxis.set_minor_locator(NullLocator())
    traffic.set_xlabel("total traffic at full size (GB)", fontsize=LABEL_SIZE)
    for axes in (time, traffic):
        axes.xaxis.set_major_formatter(FuncFormatter(lambda value, _: f"{value:,.0f}"))
    return figure


if __name__ == "__main__":
    atlas = read_publication(SUMMARIES / "atlas.json")
    plot_performance_profile(atlas.sweep).savefig(DOCS / "atlas" / "profile.png", dpi=DPI)
    plot_link_speed().savefig(DOCS / "link-speed" / "link-speed.png", dpi=DPI)
    plot_language().savefig(DOCS / "language" / "language.png", dpi=DPI)
