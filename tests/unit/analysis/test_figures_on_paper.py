"""Figures for papers, measured in the files themselves: width, letters, what lies on what."""

from __future__ import annotations

import math
from functools import partial
from itertools import combinations
from pathlib import Path

import numpy as np
import pandas as pd
import pytest
from matplotlib.figure import Figure
from matplotlib.text import Text
from matplotlib.transforms import Bbox
from pypdf import PdfReader

from testbed.analysis.figures.breakdown import breakdown
from testbed.analysis.figures.layout import lay_out
from testbed.analysis.figures.metric_axis import score_axis, score_limits
from testbed.analysis.figures.metric_vs_rounds import over_rounds
from testbed.analysis.figures.render import COMPARISONS, OF_ONE_RUN, write_figures
from testbed.analysis.figures.time_to_target import time_to_target
from testbed.analysis.measures.curves import score_steps
from testbed.record import load_results
from testbed.record.results import Results
from testbed.spec.metric import ACCURACY, METRICS
from tests.support.result_factory import MadeUp, star, three_against_three

MANY = (
    "ssgd",
    "fedavg",
    "esync",
    "nbsync",
    "asgd",
    "fedasync",
    "ssp",
    "allreduce",
    "prague",
    "adpsgd",
    "my-own-idea-2",
)
RATES = (10e6,) * 8


def made(folder: Path, labels: tuple[str, ...]) -> Results:
    """Two seeds each, over eight workers, every algorithm a little slower than the one before it."""
    for place, label in enumerate(labels):
        for seed in (1, 2):
            pace = 6 + 3 * place + seed
            curve = [(2.0 * step, 0.86 - 0.76 * math.exp(-2 * step / pace)) for step in range(1, 60)]
            spans = [(f"w{w}", "compute", 2.0 * t, 2.0 * t + 0.2 * (w + 1)) for w in range(8) for t in range(59)]
            MadeUp(label, seed, curve, [(float(t), 10**6) for t in range(1, 119)], spans).write(folder, star(RATES))
    return load_results(folder, "demo")


@pytest.fixture(scope="module")
def many(tmp_path_factory: pytest.TempPathFactory) -> Results:
    return made(tmp_path_factory.mktemp("many"), MANY)


def test_they_are_as_wide_as_a_page_or_a_column_with_embedded_letters_of_7_to_9_points(
    many: Results, tmp_path: Path
) -> None:
    drawings = {each.__name__: partial(each, many) for each in (time_to_target, breakdown)}
    written = write_figures(drawings, tmp_path)
    assert len(written) == 2 * (2 * 3 + 1)
    for file in (path for path in written if path.suffix == ".pdf"):
        (page,) = PdfReader(file).pages
        assert float(page.mediabox.width) == pytest.approx(72 * (3.3 if file.parent.name == "column" else 7.0))
        sizes: set[float] = set()
        page.extract_text(visitor_text=lambda text, cm, tm, font, size, into=sizes: into.add(size) if font else None)
        assert sizes and 7 <= min(sizes) <= max(sizes) <= 9
        for font in (each.get_object() for each in page["/Resources"]["/Font"].values()):
            inner = font["/DescendantFonts"][0].get_object() if "/DescendantFonts" in font else font
            assert "/FontFile2" in inner["/FontDescriptor"].get_object()  # TrueType
    caption = (tmp_path / "time_to_target.txt").read_text()
    assert caption.startswith("ssgd reaches 80 % first: ") and "8 workers, star" in caption
    latex = (tmp_path / "column/figures.tex").read_text()
    assert "  \\includegraphics{time_to_target}\n  \\caption{ssgd reaches 80 \\% first: " in latex
    assert "\\label{fig:time_to_target}\n\\end{figure}\n" in latex
    assert "\\begin{figure*}" in (tmp_path / "figures.tex").read_text()


def letters(figure: Figure) -> list[tuple[Text, Bbox]]:
    """All texts that are drawn, with their places."""
    unseen: set[int] = set()
    for axes in figure.axes:
        for axis in (axes.xaxis, axes.yaxis):
            low, high = sorted(axis.get_view_interval())
            for place, label in zip(axis.get_majorticklocs(), axis.get_majorticklabels(), strict=False):
                if not (axes.axison and low <= place <= high):
                    unseen.add(id(label))
    texts = [text for text in figure.findobj(Text) if isinstance(text, Text) and id(text) not in unseen]
    return [(t, t.get_window_extent()) for t in texts if t.get_visible() and t.get_text().strip()]


@pytest.mark.parametrize("width", [3.3, 7.0])
@pytest.mark.parametrize("count", [2, 11])
def test_no_text_lies_on_another_or_beyond_the_edge_and_no_legend_on_a_panel(
    many: Results, count: int, width: float
) -> None:
    few = many.only([(label, seed) for label in MANY[:count] for seed in (1, 2)])
    figures = [draw(few, width=width) for draw in (*COMPARISONS, *(OF_ONE_RUN if count == 2 else ()))]
    assert sum(figure is not None for figure in figures) >= 5
    for figure in filter(None, figures):
        lay_out(figure)
        every = letters(figure)
        assert all(7 <= text.get_fontsize() <= 9 for text, _ in every)
        for (one, box), (other, second) in combinations(every, 2):
            common = Bbox.intersection(box, second)
            # Boxes have room for descenders, which few letters have.
            touching = common is not None and common.width > 1 and common.height > 0.25 * min(box.height, second.height)
            assert not touching, (one.get_text(), other.get_text(), figure.caption)
        for text, box in every:
            inside = figure.bbox.padded(1)
            assert inside.contains(box.x0, box.y0) and inside.contains(box.x1, box.y1), text.get_text()
        for legend in figure.legends:
            assert not any(legend.get_window_extent().overlaps(axes.get_window_extent()) for axes in figure.axes)


def test_every_seed_is_a_dot_on_the_line_between_the_ends_of_the_interval(tmp_path: Path) -> None:
    # fedavg at 20, 22 and 24 s, ssgd at 50, 55 and 66; a third one gets there with one seed of two.
    three_against_three(tmp_path)
    MadeUp("late", 1, [(90.0, 0.9)]).write(tmp_path)
    MadeUp("late", 2, [(90.0, 0.5)]).write(tmp_path)
    figure = time_to_target(load_results(tmp_path, "demo"))
    assert figure is not None
    (axes,) = figure.axes
    lines: dict[tuple[int, str], list[float]] = {}
    for line in axes.lines:
        at, rows = (list(map(float, data)) for data in (line.get_xdata(), line.get_ydata()))  # type: ignore[arg-type]
        upright = at[0] == at[-1] and rows[0] != rows[-1]
        lines[round(sum(rows) / len(rows)), "bar" if upright else str(line.get_marker())] = at
    assert sorted(lines[0, "o"]) == [20, 22, 24] and lines[0, "None"] == [20, 24] and lines[0, "bar"] == [22, 22]
    assert sorted(lines[1, "o"]) == [50, 55, 66] and lines[1, "bar"] == [55, 55]
    assert lines[2, "o"] == [90] and lines[2, ">"] == [120] and lines[2, "None"] == [90, 120]
    assert [text.get_text() for text in axes.texts] == ["22.0 s", "55.0 s", "> 120 s"]
    assert [tick.get_text() for tick in axes.get_yticklabels()] == ["fedavg", "ssgd", "late"]


def test_the_axis_shows_the_last_part_of_the_way(tmp_path: Path) -> None:
    """The error at 80 % is 20 %; twice that is left at 60 %."""
    for label, end in (("a", 0.84), ("b", 0.82)):
        MadeUp(label, 1, [(10.0, 0.1), (20.0, end)]).write(tmp_path)
    steps = score_steps(load_results(tmp_path, "demo").metrics)
    assert score_limits(steps, ACCURACY, 0.8) == pytest.approx((0.6, 0.84 + 0.05 * 0.24))
    # One that ends at 50 % is still shown, one at 10 % is not.
    MadeUp("c", 1, [(10.0, 0.5)]).write(tmp_path)
    MadeUp("d", 1, [(10.0, 0.1)]).write(tmp_path)
    low, _ = score_limits(score_steps(load_results(tmp_path, "demo").metrics), ACCURACY, 0.8)
    assert 0.4 < low < 0.5
    # Every loss is 1, so that the perplexity is e.
    low, high = score_limits(score_steps(load_results(tmp_path, "demo").metrics, metric=METRICS["perplexity"]),
                             METRICS["perplexity"], 4.0)  # fmt: skip
    assert (low, high) == (pytest.approx(math.e - 0.05 * (8 - math.e)), 8)


@pytest.mark.parametrize("losses, scale", [([67, 4e7, 8, 5], "linear"), ([600, 40, 8, 5], "log")])
def test_a_loss_that_is_endless_for_a_moment_does_not_stretch_the_axis(losses: list[float], scale: str) -> None:
    """The whole descent is shown where it begins a hundred times above the target."""
    steps = pd.DataFrame({"algorithm": "a", "seed": 1, "score": losses})
    axes = Figure().add_subplot()
    score_axis(axes, steps, METRICS["loss"], 5.5)
    assert axes.get_yscale() == scale
    assert scale == "log" or axes.get_ylim() == pytest.approx((5 - 0.05 * 6, 11))


def test_a_long_heading_and_crowded_names_are_cut_rather_than_drawn_over_each_other(tmp_path: Path) -> None:
    results = made(tmp_path, ("an-algorithm-with-quite-a-long-name", "another-one-with-a-name-as-long"))
    figure = breakdown(results, width=3.3)
    assert figure is not None
    lay_out(figure)
    assert ["\N{HORIZONTAL ELLIPSIS}" in axes.get_title(loc="left") for axes in figure.axes] == [True, True]


def test_no_frame_cuts_a_curve_s_mark_and_every_curve_has_one(many: Results) -> None:
    figure = over_rounds(many)
    assert figure is not None
    lay_out(figure)
    for axes in figure.axes:
        frame = axes.get_window_extent()
        for line in axes.get_lines():
            if line.get_label() in MANY:
                marks = line.get_markevery()
                assert isinstance(marks, list) and marks
                heights = axes.transData.transform(np.asarray(line.get_xydata())[marks])[:, 1]
                half = line.get_markersize() / 2 * figure.dpi / 72
                assert heights.min() >= frame.y0 + half and heights.max() <= frame.y1 - half
