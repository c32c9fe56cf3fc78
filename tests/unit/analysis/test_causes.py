"""Why an algorithm is slow, from runs that are written down here."""

from __future__ import annotations

from pathlib import Path

import pytest

from testbed.analysis.measures.stragglers import Waits
from testbed.analysis.text.explanation import lead_in_words, pace_in_words, workers_time
from testbed.record import load_results
from testbed.runner.comparison import compare_one
from testbed.terminal.listener import Terminal
from tests.support.result_factory import three_against_three


def test_the_lead_in_short() -> None:
    computing = {"fast": 0.98, "slow": 0.2, "other": 0.95}
    words = lead_in_words("fast", "slow", computing, Waits({"w3": 0.5, "w2": 0.1}))
    assert words == "fast's workers compute 98 % of the time, slow's 20 %, as its rounds wait for w3."
    assert lead_in_words("fast", "other", computing, Waits({"w3": 0.5})) == ""


def test_who_holds_up_the_others_for_a_moment_is_no_reason() -> None:
    """Of the 80 % in which its workers do not compute, 10 are w3's, and the rest goes by in transfers."""
    words = lead_in_words("fast", "slow", {"fast": 0.98, "slow": 0.2}, Waits({"w3": 0.1}))
    assert words == "fast's workers compute 98 % of the time, slow's 20 %."


def test_pace_and_need_explain_the_whole_difference(tmp_path: Path) -> None:
    # fedavg: 640 samples in 22 s, ssgd: 960 in 55 s. 55/22 = 2.5 = (29.09/17.45) / (640/960).
    three_against_three(tmp_path)
    words = pace_in_words(load_results(tmp_path, "demo"), "fedavg", "ssgd")
    assert "2.50x as fast as ssgd" in words
    assert "1.67x as many samples a second (29 against 17)" in words
    assert "0.67x as many for the target (640 against 960)" in words


def test_the_terminal_says_why(tmp_path: Path, capsys: pytest.CaptureFixture[str]) -> None:
    three_against_three(tmp_path)
    comparison = compare_one(tmp_path / "demo")
    assert comparison
    Terminal().compared(comparison)
    answer, reason = capsys.readouterr().out.splitlines()[-2:]
    assert answer.startswith("fedavg reaches 80 % first")
    assert reason.startswith("fedavg is 2.50x as fast as ssgd: its workers process 1.67x as many samples a second")


def test_workers_time_is_a_mean_over_seeds(tmp_path: Path) -> None:
    # It computes until 30 s; its messages at 10 and 30 s take a second each, the first of them while it computes.
    three_against_three(tmp_path)
    (row,) = workers_time(load_results(tmp_path, "demo"), 120.0).to_dict("records")
    assert (row["algorithm"], row["node"]) == ("fedavg", "w0")
    assert row["compute"] == pytest.approx(30 / 120)
    assert row["transfer"] == pytest.approx(1 / 120)
