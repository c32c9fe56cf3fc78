"""Tests for time per epoch and its presentation."""

import io
from pathlib import Path

import pytest
from rich.console import Console

from testbed.analysis.comparison import Comparison, summarise
from testbed.analysis.exports import format_comparison
from testbed.analysis.figures.paper.epochs import plot_epochs
from testbed.analysis.measures.inference.significance import compute_epoch_speedup
from testbed.analysis.measures.milestones import milestones
from testbed.analysis.sweep import build_sweep_summary
from testbed.record import load_results
from testbed.record.results import Results
from testbed.record.tables import write_rows
from testbed.terminal.comparison_table import build_comparison_table
from testbed.terminal.sweep_table import build_epoch_table
from tests.support.result_factory import FakeRun

CLASS_COUNTS = [{"node": node, "label": label, "samples": 400} for node in ("w0", "w1") for label in (0, 1)]
"""Class counts that total 1,600 samples."""


@pytest.fixture
def results(tmp_path: Path) -> Results:
    """Runs with 320 samples per model version.

    `fast` publishes four versions in 40, 44 and 48 s (50, 55 and 60 s per epoch) and reaches 80% with the third. `slow`
    publishes two in 100 s (250 s per epoch) and misses the target.
    """
    for seed, period in ((1, 10.0), (2, 11.0), (3, 12.0)):
        curve = [(period, 0.5), (2 * period, 0.7), (3 * period, 0.8), (4 * period, 0.9)]
        for run in (FakeRun("fast", seed, curve), FakeRun("slow", seed, [(50.0, 0.4), (100.0, 0.5)])):
            write_rows(run.write(tmp_path).table_path("classes"), "classes", CLASS_COUNTS)
    return load_results(tmp_path, "demo")


def test_epoch_covers_samples_of_all_workers(results: Results) -> None:
    summary = summarise(results)
    fast, slow = summary.algorithms
    assert fast.epoch_times == pytest.approx({1: 50.0, 2: 55.0, 3: 60.0}) and slow.epoch_times[2] == pytest.approx(
        250.0
    )
    assert fast.epoch is not None and (fast.epoch.value, fast.epoch.low, fast.epoch.high) == pytest.approx((55, 50, 60))
    factor = compute_epoch_speedup(fast, slow)
    assert factor is not None and factor.factor == pytest.approx(250 / 55)
    # The ratios have a geometric mean of 4.558, and exp(4.303 * 0.0912 / sqrt(3)) = 1.254.
    assert factor.interval == pytest.approx((4.558 / 1.254, 4.558 * 1.254), rel=1e-3)


def test_epoch_time_is_independent_of_target(results: Results) -> None:
    epoch_times = milestones(results, [0.8]).set_index(["algorithm", "seed"])["epoch"]
    assert epoch_times["slow", 1] == pytest.approx(250.0)
    tidy = Comparison(results, "slow").frame.set_index(["algorithm", "quantity"])
    assert tidy.loc[("fast", "epoch"), "factor"] == pytest.approx(250 / 55)
    cells = format_comparison(results, "slow").set_index("algorithm")["time per epoch (s)"]
    assert cells.to_dict() == {"fast": "55 [50, 60]", "slow": "250"}


def test_tables_show_epoch_time(results: Results) -> None:
    summary = summarise(results)
    for renderable in (
        build_comparison_table(summary),
        build_epoch_table(build_sweep_summary("demo", [({"rate": "1"}, results, summary)])),
    ):
        console = Console(width=80, file=io.StringIO(), force_terminal=False)
        console.print(renderable)
        text = console.file.getvalue()  # type: ignore[attr-defined]
        assert " 55" in text and " 250" in text and "epoch" in text
        assert max(map(len, text.splitlines())) <= 80


def test_figure_shows_epoch_time_and_count(results: Results) -> None:
    """960 samples are 0.6 epochs."""
    figure = plot_epochs(results)
    assert figure is not None
    assert figure.caption.startswith("Time per epoch, and the number of epochs to reach 80%.")
    assert [text.get_text() for text in figure.axes[1].texts] == ["0.6", "-"]


@pytest.mark.exhaustive
def test_censored_row_does_not_shrink_panels(results: Results) -> None:
    figure = plot_epochs(results)
    assert figure is not None
    figure.draw_without_rendering()
    left, right = (axes.get_position().width for axes in figure.axes)
    assert left == pytest.approx(right) and left > 0.3


def test_no_epoch_time_without_dataset_size(tmp_path: Path) -> None:
    FakeRun("old", 1, [(10.0, 0.9)]).write(tmp_path)
    legacy = load_results(tmp_path, "demo")
    assert summarise(legacy).algorithms[0].epoch is None and plot_epochs(legacy) is None
    assert "epoch" not in milestones(legacy)
