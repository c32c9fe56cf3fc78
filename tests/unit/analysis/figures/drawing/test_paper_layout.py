"""Tests for the size, fonts and layout of publication figures."""

import math
from functools import partial
from itertools import combinations
from pathlib import Path

import pandas as pd
import pytest
from matplotlib.figure import Figure
from matplotlib.text import Text
from matplotlib.transforms import Bbox
from pypdf import PdfReader

from testbed.analysis.comparison import Comparison
from testbed.analysis.figures.drawing.layout import finalise_layout
from testbed.analysis.figures.drawing.metric_axis import get_score_limits, set_score_axis
from testbed.analysis.figures.paper.breakdown import plot_breakdown
from testbed.analysis.figures.paper.metric_vs_rounds import plot_metric_vs_rounds
from testbed.analysis.figures.paper.render import EXPERIMENT_PLOTS, RUN_PLOTS, write_figures
from testbed.analysis.figures.paper.time_to_target import plot_time_to_target
from testbed.analysis.measures.curves import compute_scores
from testbed.record import load_results
from testbed.record.results import Results
from testbed.spec.metric import ACCURACY, METRICS
from tests.support.result_factory import FakeRun, build_star, write_demo_results

pytestmark = pytest.mark.exhaustive

LABELS = (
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
    "custom-algo-2",
)
RATES = (10e6,) * 8


def make_results(directory: Path, labels: tuple[str, ...]) -> Results:
    """Build results with two seeds and eight workers, in which each algorithm is slower than the previous one."""
    for index, label in enumerate(labels):
        for seed in (1, 2):
            tau = 6 + 3 * index + seed
            curve = [(2.0 * step, 0.86 - 0.76 * math.exp(-2 * step / tau)) for step in range(1, 60)]
            spans = [(f"w{w}", "compute", 2.0 * t, 2.0 * t + 0.2 * (w + 1)) for w in range(8) for t in range(59)]
            FakeRun(label, seed, curve, [(float(t), 10**6) for t in range(1, 119)], spans).write(
                directory, build_star(RATES)
            )
    return load_results(directory, "demo")


@pytest.fixture(scope="module")
def comparison(tmp_path_factory: pytest.TempPathFactory) -> Comparison:
    """Tests share the analysis, which takes longer than most figures."""
    return Comparison(make_results(tmp_path_factory.mktemp("many"), LABELS))


def test_pdf_width_fonts_and_captions(comparison: Comparison, tmp_path: Path) -> None:
    plots = {stem: partial(EXPERIMENT_PLOTS[stem], comparison) for stem in ("time_to_target", "breakdown")}
    paths = write_figures(plots, tmp_path)
    assert len(paths) == 2 * (2 * 3 + 1)
    for file in (path for path in paths if path.suffix == ".pdf"):
        (page,) = PdfReader(file).pages
        assert float(page.mediabox.width) == pytest.approx(72 * (3.3 if file.parent.name == "column" else 7.0))
        sizes: set[float] = set()
        page.extract_text(visitor_text=lambda text, cm, tm, font, size, seen=sizes: seen.add(size) if font else None)
        assert sizes and 7 <= min(sizes) <= max(sizes) <= 9
        for font in (ref.get_object() for ref in page["/Resources"]["/Font"].values()):
            inner = font["/DescendantFonts"][0].get_object() if "/DescendantFonts" in font else font
            assert "/FontFile2" in inner["/FontDescriptor"].get_object()  # TrueType
    caption = (tmp_path / "time_to_target.txt").read_text()
    assert caption.startswith("SSGD reaches 80% first, in 20 s")
    latex = (tmp_path / "column/figures.tex").read_text()
    assert "  \\includegraphics{time_to_target}\n  \\caption{SSGD reaches " in latex and "80\\%" in latex
    assert "\\label{fig:time_to_target}\n\\end{figure}\n" in latex
    assert "\\begin{figure*}" in (tmp_path / "figures.tex").read_text()


def get_text_boxes(figure: Figure) -> list[tuple[Text, Bbox]]:
    """Return all visible text artists with their bounding boxes."""
    figure.draw_without_rendering()  # positions the entries of legends
    hidden: set[int] = set()
    for axes in figure.axes:
        for axis in (axes.xaxis, axes.yaxis):
            low, high = sorted(axis.get_view_interval())
            for position, label in zip(axis.get_majorticklocs(), axis.get_majorticklabels(), strict=False):
                if not (axes.axison and low <= position <= high):
                    hidden.add(id(label))
    texts = [text for text in figure.findobj(Text) if isinstance(text, Text) and id(text) not in hidden]
    return [(t, t.get_window_extent()) for t in texts if t.get_visible() and t.get_text().strip()]


@pytest.mark.parametrize("width", [3.3, 7.0])
@pytest.mark.parametrize("count", [2, 11])
def test_text_and_legends_do_not_overlap_or_overflow(comparison: Comparison, count: int, width: float) -> None:
    subset = comparison
    if count < len(LABELS):
        subset = Comparison(comparison.results.only([(label, seed) for label in LABELS[:count] for seed in (1, 2)]))
    plots = EXPERIMENT_PLOTS | (RUN_PLOTS if count == 2 else {})
    figures = [plot(subset, width=width) for plot in plots.values()]
    assert sum(figure is not None for figure in figures) >= 5
    for figure in filter(None, figures):
        finalise_layout(figure)
        texts = get_text_boxes(figure)
        assert all(7 <= text.get_fontsize() <= 9 for text, _ in texts)
        for (first, box), (other, other_box) in combinations(texts, 2):
            if not box.overlaps(other_box):
                continue
            overlap = Bbox.intersection(box, other_box)
            # Bounding boxes include space for descenders, so allow a small overlap.
            touching = (
                overlap is not None and overlap.width > 1 and overlap.height > 0.25 * min(box.height, other_box.height)
            )
            assert not touching, (first.get_text(), other.get_text(), figure.caption)
        for text, box in texts:
            bounds = figure.bbox.padded(1)
            assert bounds.contains(box.x0, box.y0) and bounds.contains(box.x1, box.y1), text.get_text()
        for legend in figure.legends:
            assert not any(legend.get_window_extent().overlaps(axes.get_window_extent()) for axes in figure.axes)


def test_time_to_target_shows_seeds_median_and_interval(tmp_path: Path) -> None:
    # FedAvg takes 20, 22 and 24 s, and SSGD 50, 55 and 66 s. "late" reaches the target in one of two seeds.
    write_demo_results(tmp_path)
    FakeRun("late", 1, [(90.0, 0.9)]).write(tmp_path)
    FakeRun("late", 2, [(90.0, 0.5)]).write(tmp_path)
    figure = plot_time_to_target(load_results(tmp_path, "demo"))
    assert figure is not None
    (axes,) = figure.axes
    lines: dict[tuple[int, str], list[float]] = {}
    for line in axes.lines:
        xs, rows = (list(map(float, data)) for data in (line.get_xdata(), line.get_ydata()))  # type: ignore[arg-type]
        vertical = xs[0] == xs[-1] and rows[0] != rows[-1]
        lines[round(sum(rows) / len(rows)), "bar" if vertical else str(line.get_marker())] = xs
    assert sorted(lines[0, "o"]) == [20, 22, 24] and lines[0, "None"] == [20, 24] and lines[0, "bar"] == [22, 22]
    assert sorted(lines[1, "o"]) == [50, 55, 66] and lines[1, "bar"] == [55, 55]
    assert lines[2, "o"] == [90] and lines[2, ">"] == [120] and lines[2, "None"] == [90, 120]
    assert [text.get_text() for text in axes.texts] == ["22 s", "55 s", "> 105 s"]  # (90 + 120) / 2
    assert [tick.get_text() for tick in axes.get_yticklabels()] == ["FedAvg", "SSGD", "late"]


def test_score_axis_zooms_in_on_target(tmp_path: Path) -> None:
    """The error at the 80% target is 20%, so the axis starts at twice that error, or 60%."""
    for label, end in (("a", 0.84), ("b", 0.82)):
        FakeRun(label, 1, [(10.0, 0.1), (20.0, end)]).write(tmp_path)
    steps = compute_scores(load_results(tmp_path, "demo").metrics)
    assert get_score_limits(steps, ACCURACY, 0.8) == pytest.approx((0.6, 0.84 + 0.05 * 0.24))
    # A final score of 50% extends the axis, but 10% does not.
    FakeRun("c", 1, [(10.0, 0.5)]).write(tmp_path)
    FakeRun("d", 1, [(10.0, 0.1)]).write(tmp_path)
    low, _ = get_score_limits(compute_scores(load_results(tmp_path, "demo").metrics), ACCURACY, 0.8)
    assert 0.4 < low < 0.5
    # Every loss is 1, so that the perplexity is e.
    low, high = get_score_limits(compute_scores(load_results(tmp_path, "demo").metrics, metric=METRICS["perplexity"]),
                             METRICS["perplexity"], 4.0)  # fmt: skip
    assert (low, high) == (pytest.approx(math.e - 0.05 * (8 - math.e)), 8)


@pytest.mark.parametrize("losses, scale", [([67, 4e7, 8, 5], "linear"), ([600, 40, 8, 5], "log")])
def test_loss_spike_does_not_stretch_axis(losses: list[float], scale: str) -> None:
    """The axis is logarithmic only if the initial loss exceeds 100 times the target."""
    steps = pd.DataFrame({"algorithm": "a", "seed": 1, "score": losses})
    axes = Figure().add_subplot()
    set_score_axis(axes, steps, METRICS["loss"], 5.5)
    assert axes.get_yscale() == scale
    assert scale == "log" or axes.get_ylim() == pytest.approx((5 - 0.05 * 6, 11))


def test_elides_long_panel_titles(tmp_path: Path) -> None:
    results = make_results(tmp_path, ("an-algorithm-with-quite-a-long-name", "another-one-with-a-name-as-long"))
    figure = plot_breakdown(results, width=3.3)
    assert figure is not None
    finalise_layout(figure)
    assert ["\N{HORIZONTAL ELLIPSIS}" in axes.get_title(loc="left") for axes in figure.axes] == [True, True]


def test_every_curve_has_an_unclipped_marker(comparison: Comparison) -> None:
    figure = plot_metric_vs_rounds(comparison)
    assert figure is not None
    for axes in figure.axes:
        colours = [line.get_color() for line in axes.lines if line.get_label() in LABELS]
        markers = [line for line in axes.lines if line.get_marker() != "None"]
        assert len(markers) == len(LABELS) and {marker.get_color() for marker in markers} == set(colours)
        for marker in markers:
            assert axes.viewLim.contains(*marker.get_xydata()[0]) and not marker.get_clip_on()
