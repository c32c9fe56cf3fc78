"""Tests for the figures that compare several algorithms."""

from pathlib import Path
from typing import Any

import numpy as np
import pytest
from matplotlib.axes import Axes
from matplotlib.patches import Rectangle

from testbed.analysis.comparison import Comparison
from testbed.analysis.figures.drawing.paper_layout import PaperFigure
from testbed.analysis.figures.paper.breakdown import plot_breakdown
from testbed.analysis.figures.paper.local_steps import plot_local_steps, tabulate_steps
from testbed.analysis.figures.paper.metric_vs_rounds import plot_metric_vs_rounds
from testbed.analysis.figures.paper.render import render_figures
from testbed.analysis.figures.paper.speedups import plot_speedups
from testbed.analysis.figures.paper.staleness import plot_staleness
from testbed.analysis.measures.waiting.phases import average_phases, compute_worker_phases
from testbed.analysis.report.build import write_report
from testbed.record import load_results
from tests.support.frame_factory import make_run_results
from tests.support.result_factory import FakeRun, make_run_spec, write_demo_results


def get_bars(axes: Axes) -> list[tuple[float, float, float]]:
    """Return the x position, width and height of each bar."""
    patches = [patch for patch in axes.patches if isinstance(patch, Rectangle)]
    return [(bar.get_x(), bar.get_width(), bar.get_height()) for bar in patches]


def get_caption(figure: PaperFigure | None) -> str:
    assert figure is not None
    return figure.caption


def test_speedup_bar_and_whisker(tmp_path: Path) -> None:
    # Medians 22 and 55 s. The interval is derived in test_summary.py.
    write_demo_results(tmp_path)
    figure = plot_speedups(load_results(tmp_path, "demo"))
    assert "Speedup over SSGD in the time to reach 80%" in get_caption(figure)
    assert "FedAvg" not in figure.caption  # only the verdict may name a leader
    assert figure is not None
    (axes,) = figure.axes
    assert [(x, width) for x, width, _ in get_bars(axes)] == [(1, pytest.approx(1.5))]
    assert list(axes.lines[0].get_xdata()) == pytest.approx([2.24, 3.05], abs=1e-3)


def test_narrow_speedup_axis_has_linear_ticks(tmp_path: Path) -> None:
    for label, times in {"a": (40.0, 50.0), "b": (48.0, 60.0)}.items():
        for seed, time in enumerate(times, 1):
            FakeRun(label, seed, [(time, 0.9)]).write(tmp_path)
    figure = plot_speedups(load_results(tmp_path, "demo"))  # 1.2x
    assert figure is not None
    assert [tick.get_text() for tick in figure.axes[0].get_xticklabels()] == ["0.8x", "1x", "1.2x", "1.4x"]


@pytest.mark.slow
def test_censored_speedup_is_drawn_as_bound(tmp_path: Path) -> None:
    write_demo_results(tmp_path)
    FakeRun("never", 1, [(10.0, 0.5)]).write(tmp_path)
    results = load_results(tmp_path, "demo")
    slower, faster = plot_speedups(results, "ssgd"), plot_speedups(results)
    assert slower is not None and faster is not None
    # The ratios are 55 / 22 and 55 / 120, then 120 / 22 and 120 / 55.
    assert [text.get_text() for text in slower.axes[0].texts] == ["2.50x", "< 0.46x"]
    assert [text.get_text() for text in faster.axes[0].texts] == ["> 5.45x", "> 2.18x"]
    assert {line.get_marker() for line in slower.axes[0].lines} >= {"<"}
    assert {line.get_marker() for line in faster.axes[0].lines} >= {">"}
    with pytest.raises(ValueError, match="'unknown' has no finished run; choose one of"):
        plot_speedups(results, "unknown")


def test_plots_score_against_rounds_and_samples(tmp_path: Path) -> None:
    # Versions 1 to 3 have 320 samples each. FedAvg ends at 91%, 92% and 93%.
    write_demo_results(tmp_path)
    figure = plot_metric_vs_rounds(load_results(tmp_path, "demo"))
    assert "Rounds and samples to reach 80%" in get_caption(figure)
    assert figure is not None
    assert [text.get_text() for text in figure.legends[0].texts][:2] == ["FedAvg", "SSGD"]
    for axes, unit in zip(figure.axes, (1, 320), strict=True):
        (line,) = [line for line in axes.lines if line.get_label() == "fedavg"]
        np.testing.assert_allclose(np.asarray(line.get_xydata()), [[unit, 0.5], [2 * unit, 0.8], [3 * unit, 0.92]])
        band = axes.collections[0].get_paths()[0].vertices
        final = np.asarray(band)[np.asarray(band)[:, 0] == 3 * unit, 1]
        # includes the previous step
        assert (final.min(), final.max()) == (pytest.approx(0.8), pytest.approx(0.93))


def test_rounds_use_highest_published_version() -> None:
    # w1 lags behind w0. The untrained initial model is not drawn.
    metrics = [(0.0, "w0", 0, 0, 2.0, 0.1), (10.0, "w0", 5, 320, 1.0, 0.6), (20.0, "w1", 3, 480, 1.0, 0.8)]
    results = make_run_results(make_run_spec("a", 1), metrics=metrics)
    assert Comparison(results).get_steps("rounds")[["rounds", "samples"]].to_numpy().tolist() == [
        [0, 0],
        [5, 320],
        [5, 480],
    ]
    figure = plot_metric_vs_rounds(results)
    assert figure is not None
    (line,) = [line for line in figure.axes[1].lines if line.get_label() == "a"]
    assert list(line.get_xdata()) == [320, 480]


def test_breakdown_per_worker_and_mean() -> None:
    # Out of 120 s, w0 computes for 30 s and then transfers for 6 s. w1 computes for 60 s, overlapping the transfer.
    spans = [("w0", "compute", "", 0.0, 30.0), ("w1", "compute", "", 0.0, 60.0)]
    results = make_run_results(make_run_spec("a", 1), spans=spans, messages=[("w0", "w1", "m", 1, 10, 30.0, 36.0)])
    figure = plot_breakdown(results)
    assert figure is not None
    assert get_bars(figure.axes[0]) == [
        (0, pytest.approx(0.25), 0.8), (0, pytest.approx(0.5), 0.8),
        (pytest.approx(0.25), pytest.approx(0.05), 0.8), (pytest.approx(0.5), 0, 0.8),
        (pytest.approx(0.3), pytest.approx(0.7), 0.8), (pytest.approx(0.5), pytest.approx(0.5), 0.8),
    ]  # fmt: skip
    assert "With a, workers compute 38% of the time and wait 62% (2% own transfers, 60% other)" in get_caption(figure)
    per_worker = compute_worker_phases(results.spans, results.messages, 120.0).set_index("node")
    assert per_worker.loc["w0", ["compute", "transfer", "wait"]].tolist() == pytest.approx([0.25, 0.05, 0.7])
    mean = average_phases(compute_worker_phases(results.spans, results.messages, 120.0))
    assert mean == pytest.approx({"compute": 0.375, "transfer": 0.025, "wait": 0.6})


def test_tabulates_local_steps() -> None:
    # w1 does not finish its third round.
    notes = [(1.0, "w0", "steps", "", 4), (2.0, "w1", "steps", "", 1), (3.0, "w0", "steps", "", 6),
             (4.0, "w1", "steps", "", 2), (5.0, "w0", "steps", "", 8)]  # fmt: skip
    results = make_run_results(make_run_spec("nbsync", 1), notes=notes)
    expected = np.array([[4, 6, 8], [1, 2, np.nan]])
    np.testing.assert_array_equal(tabulate_steps(results).to_numpy(float), expected)
    figure = plot_local_steps(results)
    assert figure is not None
    cells: Any = figure.axes[0].images[0].get_array()
    np.testing.assert_array_equal(np.ma.filled(cells, np.nan), expected)
    assert [text.get_text() for text in figure.axes[0].texts] == ["6", "1.5"]
    assert "NBSync 1.5 (w1) to 6 (w0) on average" in get_caption(figure)


def test_attributes_server_step_notes_to_peer() -> None:
    notes = [(1.0, "ps", "steps", "w1", 3), (2.0, "ps", "steps", "w0", 4), (3.0, "ps", "steps", "w1", 5)]
    steps = tabulate_steps(make_run_results(make_run_spec("decoupled_diloco", 1), notes=notes))
    np.testing.assert_array_equal(steps.loc[["w0", "w1"]].to_numpy(float), [[4, np.nan], [3, 5]])


@pytest.mark.exhaustive
def test_renders_staleness_without_other_data(tmp_path: Path) -> None:
    notes = [(float(t), "ps", "staleness", "w0", value) for t, value in enumerate((0, 1, 1, 2))]
    results = make_run_results(make_run_spec("asgd", 1), notes=notes)
    figure = plot_staleness(results)
    assert [plot_staleness(results, width).get_figwidth() for width in (3.3, 7.0)] == [3.3, 7.0]
    assert figure is not None
    assert [height for _, _, height in get_bars(figure.axes[0])][:3] == [0.25, 0.5, 0.25]
    assert "ASGD 1" in get_caption(figure)
    names = ["staleness.png", "staleness.pdf", "staleness.txt", "figures.tex"]
    files = [str(path.relative_to(tmp_path)) for path in render_figures(results, tmp_path)]
    assert files == [*names, *(f"column/{name}" for name in names)]


def test_empty_results_produce_no_figures(tmp_path: Path) -> None:
    results = make_run_results(make_run_spec("a", 1))
    assert [
        plot(results)
        for plot in (plot_speedups, plot_metric_vs_rounds, plot_breakdown, plot_local_steps, plot_staleness)
    ] == [None] * 5
    assert render_figures(results, tmp_path / "new") == [] and not (tmp_path / "new").exists()


def test_breakdown_draws_and_names_one_seed(tmp_path: Path) -> None:
    """The workers swap roles between the seeds, so that their means are all 50%."""
    for label, seeds in {"a": (1, 2), "b": (2,), "c": (1,)}.items():
        for seed in seeds:
            busy, idle = ("w0", "w1") if seed == 1 else ("w1", "w0")
            spans = [(busy, "compute", 0.0, 108.0), (idle, "compute", 0.0, 12.0)]
            FakeRun(label, seed, [(10.0, 0.9)], spans=spans).write(tmp_path)
    comparison = Comparison(load_results(tmp_path, "demo"))
    figure = plot_breakdown(comparison)
    assert figure is not None
    widths = [[width for _, width, _ in get_bars(axes)[:2]] for axes in figure.axes[:2]]
    np.testing.assert_allclose(widths, [[0.9, 0.1], [0.1, 0.9]])
    assert "show seed 1 (seed 2 for b)" in figure.caption
    assert comparison.worker_phases.query("algorithm == 'a'")["compute"].tolist() == pytest.approx([0.5, 0.5])
    report = write_report(comparison, tmp_path / "report.html").read_text()
    assert "Time breakdown per worker, seed 1 (seed 2 for b)" in report
