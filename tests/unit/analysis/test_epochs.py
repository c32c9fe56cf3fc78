"""Seconds per epoch: the definition, and everywhere that it is shown."""

from __future__ import annotations

import io
from pathlib import Path

import pytest
from rich.console import Console

from testbed.analysis.exports import comparison_frame, readable
from testbed.analysis.figures.epochs import epochs
from testbed.analysis.measures.milestones import milestones
from testbed.analysis.measures.speedup import quicker
from testbed.analysis.measures.summary import summarise
from testbed.analysis.measures.sweep import swept_of
from testbed.record import load_results
from testbed.record.results import Results
from testbed.record.tables import write_rows
from testbed.terminal.comparison_table import table
from testbed.terminal.sweep_table import sweep_table
from tests.support.result_factory import MadeUp

HELD = [{"node": node, "label": label, "samples": 400} for node in ("w0", "w1") for label in (0, 1)]
"""1,600 samples in all."""


@pytest.fixture
def found(tmp_path: Path) -> Results:
    """Models with 320 samples each. fast has four after 40, 44 and 48 s, so 1,600 take 50, 55 and 60 s, and three
    are enough for 80 %. slow has two after 100 s, which makes 250 s an epoch, and never gets there.
    """
    for seed, pace in ((1, 10.0), (2, 11.0), (3, 12.0)):
        curve = [(pace, 0.5), (2 * pace, 0.7), (3 * pace, 0.8), (4 * pace, 0.9)]
        for run in (MadeUp("fast", seed, curve), MadeUp("slow", seed, [(50.0, 0.4), (100.0, 0.5)])):
            write_rows(run.write(tmp_path).table("classes"), "classes", HELD)
    return load_results(tmp_path, "demo")


def test_an_epoch_is_as_many_samples_as_all_workers_hold(found: Results) -> None:
    summary = summarise(found)
    fast, slow = summary.algorithms
    assert fast.epochs == pytest.approx({1: 50.0, 2: 55.0, 3: 60.0}) and slow.epochs[2] == pytest.approx(250.0)
    assert fast.epoch is not None and (fast.epoch.middle, fast.epoch.low, fast.epoch.high) == pytest.approx(
        (55, 50, 60)
    )
    factor = quicker(fast, slow)
    assert factor is not None and factor.factor == pytest.approx(250 / 55)
    # The ratios have a geometric mean of 4.558, and exp(4.303 * 0.0912 / sqrt(3)) = 1.254.
    assert factor.interval == pytest.approx((4.558 / 1.254, 4.558 * 1.254), rel=1e-3)


def test_it_is_known_whether_the_target_is_reached_or_not(found: Results) -> None:
    reached = milestones(found, [0.8]).set_index(["algorithm", "seed"])["epoch"]
    assert reached["slow", 1] == pytest.approx(250.0)
    tidy = comparison_frame(found, "slow").set_index(["algorithm", "quantity"])
    assert tidy.loc[("fast", "epoch"), "factor"] == pytest.approx(250 / 55)
    cells = readable(found, "slow").set_index("algorithm")["time per epoch (s)"]
    assert cells.to_dict() == {"fast": "55 [50, 60]", "slow": "250"}


def test_it_stands_beside_the_time_to_the_target(found: Results) -> None:
    summary = summarise(found)
    for shown in (table(summary), sweep_table(swept_of("demo", [({"rate": "1"}, found, summary)]))):
        screen = Console(width=80, file=io.StringIO(), force_terminal=False)
        screen.print(shown)
        text = screen.file.getvalue()  # type: ignore[attr-defined]
        assert " 55" in text and " 250" in text and "epoch" in text
        assert max(map(len, text.splitlines())) <= 80


def test_the_figure_names_both_factors_of_the_time(found: Results) -> None:
    """960 samples are 0.6 epochs."""
    drawn = epochs(found)
    assert drawn is not None
    assert drawn.caption.startswith("fast has the quickest epochs (55 s), and it needs the fewest for 80 % (0.6).")
    assert [text.get_text() for text in drawn.axes[1].texts] == ["0.6", "-"]


def test_an_algorithm_that_never_gets_there_takes_no_room_from_the_panels(found: Results) -> None:
    drawn = epochs(found)
    assert drawn is not None
    drawn.draw_without_rendering()
    left, right = (axes.get_position().width for axes in drawn.axes)
    assert left == pytest.approx(right) and left > 0.3


def test_records_without_their_data_have_none(tmp_path: Path) -> None:
    MadeUp("old", 1, [(10.0, 0.9)]).write(tmp_path)
    older = load_results(tmp_path, "demo")
    assert summarise(older).algorithms[0].epoch is None and epochs(older) is None
    assert "epoch" not in milestones(older)
