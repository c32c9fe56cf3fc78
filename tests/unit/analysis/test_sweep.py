"""Sweeps: which runs, in which order, how long they may take, and what is said of them together."""

from __future__ import annotations

import math
from dataclasses import replace
from itertools import combinations, product
from pathlib import Path

import pandas as pd
import pytest
from matplotlib.backends.backend_agg import FigureCanvasAgg
from matplotlib.figure import Figure

import testbed
from testbed.analysis.exports import as_cells, from_cell
from testbed.analysis.figures.paper_layout import COLUMN, PAGE
from testbed.analysis.figures.winners import height, winners
from testbed.analysis.measures.rank_agreement import Agreement, agreement
from testbed.analysis.measures.summary import AlgorithmSummary, Spread, Summary
from testbed.analysis.measures.sweep import Swept
from testbed.analysis.text.leaders import first_in_words, lead_in_words
from testbed.analysis.text.sweep import verdict
from testbed.engines import runtime_estimate
from testbed.engines.runtime_estimate import Forecast, estimate
from testbed.node.algorithm_loader import catalogue
from testbed.record.progress import Progress
from testbed.runner.comparison import _told
from testbed.runner.forecast import Countdown, beyond_limit
from testbed.spec.metric import ACCURACY
from testbed.spec.run import RunSpec
from testbed.spec.sweep import Sweep, load_sweep
from testbed.terminal.console import as_text
from testbed.terminal.sweep_table import sweep_table
from tests.support.cli import command
from tests.unit.commands.test_cli import EXPERIMENT

MATRIX = "matrix: {network.links.rate: [5 Mbit/s, 50 Mbit/s], workload.lr: [0.1, 0.2, 0.3]}\n"


@pytest.fixture
def sweep(tmp_path: Path) -> Sweep:
    (tmp_path / "x.yaml").write_text(EXPERIMENT + MATRIX)
    return load_sweep(tmp_path / "x.yaml", catalogue(), engine="sim")


def test_each_combination_has_runs_of_its_own(sweep: Sweep) -> None:
    assert sweep.name == "x-sim"
    assert len(sweep.runs) == 2 * 3 * 2 * 3  # rates, learning rates, algorithms, seeds
    assert len({(run.title, run.seed) for run in sweep.runs}) == len(sweep.runs)
    last = sweep.runs[-1]
    assert last.experiment == "x-sim/rate=50-Mbit-s,lr=0.3"
    assert (last.workload.lr, last.network.links[0].forward.rate) == (0.3, 50e6)


def test_a_fault_in_one_combination_is_found_before_anything_runs(tmp_path: Path) -> None:
    (tmp_path / "x.yaml").write_text(EXPERIMENT + MATRIX.replace("50 Mbit/s", "50 ms"))
    done = command(tmp_path, "run", "x.yaml", "--engine", "sim")
    assert (done.returncode, done.stdout) == (2, "")
    assert done.stderr.startswith("x.yaml:8: network.links.rate: ")
    assert not (tmp_path / "results").exists()


def test_forecasts_learn_from_runs_that_are_done(sweep: Sweep) -> None:
    ssgd, fedavg = (next(run for run in sweep.runs if run.algorithm.name == name) for name in ("ssgd", "fedavg"))
    forecast = Forecast()
    assert forecast.seconds(ssgd) == estimate(ssgd)
    forecast.learn(ssgd, 3 * estimate(ssgd))
    assert forecast.seconds(ssgd) == pytest.approx(3 * estimate(ssgd))
    assert forecast.seconds(fedavg) == pytest.approx(3 * estimate(fedavg))  # nothing better is known
    forecast.learn(fedavg, 5 * estimate(fedavg))
    assert forecast.seconds(fedavg) == pytest.approx(5 * estimate(fedavg))
    longer = replace(ssgd, horizon=replace(ssgd.horizon, time=100 * ssgd.horizon.time))
    assert forecast.seconds(longer) > forecast.seconds(ssgd)


def test_the_time_left_counts_what_is_under_way(sweep: Sweep) -> None:
    runs = sweep.runs[:3]
    forecast = Forecast()
    left = Countdown(runs, forecast, at_once=1)
    say = left.before(lambda progress: None)
    assert left.seconds() is None
    say(Progress(runs[0].title, runs[0].seed, "done", machine_seconds=10.0))
    each = [forecast.seconds(run) for run in runs[1:]]
    assert left.seconds() == pytest.approx(sum(each))
    say(Progress(runs[1].title, runs[1].seed, "training", machine_seconds=4.0))
    assert left.seconds() == pytest.approx(sum(each) - 4.0)


def test_the_time_left_costs_no_more_for_each_run_of_a_long_sweep(
    sweep: Sweep, monkeypatch: pytest.MonkeyPatch
) -> None:
    estimated: list[RunSpec] = []
    monkeypatch.setattr(runtime_estimate, "estimate", lambda run: estimated.append(run) or 1.0)
    left = Countdown(sweep.runs, Forecast(), at_once=1)
    say = left.before(lambda progress: None)
    for run in sweep.runs:
        say(Progress(run.title, run.seed, "done", machine_seconds=10.0))
        left.seconds()
    assert len(estimated) == 2 * len(sweep.runs)  # at the start, and when it is done


def comparison(**times: float) -> Summary:
    """Algorithms with one run each that reached the target then."""
    found = [
        AlgorithmSummary(label, 1, 1, Spread(t, t, t), {1: t}, None, None, None, None, None, None, None, None)
        for label, t in sorted(times.items(), key=lambda one: one[1])
    ]
    return Summary("x", ACCURACY, 0.8, 100.0, 1.0, "", tuple(found), (), (), len(found))


def test_a_sweep_says_who_wins_where() -> None:
    parts = [
        ({"rate": "1"}, comparison(a=10.0, b=40.0)),
        ({"rate": "2"}, comparison(a=30.0, b=20.0)),
        ({"rate": "3"}, comparison(a=5.0, b=math.inf)),
        ({"rate": "4"}, comparison(a=math.inf, b=math.inf)),
        ({"rate": "5"}, comparison(a=10.0, b=10.9)),  # models were evaluated a second apart
    ]
    swept = Swept("x", tuple(parts))
    wins = "a reaches 80 % first in 2 of 5 combinations, b in 1; 2 are undecided."
    assert verdict(swept) == f"{wins} With one seed, the spread is unknown."
    alone = "a reaches 80 % first: 10.0 s, 4.00x faster than b; one seed, so the spread is unknown."
    assert verdict(Swept("x", tuple(parts[:1]))) == alone
    frame = swept.frame().set_index(["rate", "algorithm"])
    assert frame["faster"]["1", "a"] == 4.0
    assert frame["faster"]["2", "a"] == pytest.approx(2 / 3)
    assert math.isnan(frame["faster"]["3", "a"])  # how much faster than never nobody knows


def test_a_map_tells_who_leads_or_who_may_be_as_fast() -> None:
    """Models are evaluated a second apart, so whoever is within a second of the first may be as fast."""
    many = {f"x{number}": 50.0 + 5 * number for number in range(9)}
    alone, close, never = (
        comparison(a=10.0, b=40.0, **many),
        comparison(a=10.0, b=10.5, c=10.9, d=10.9, **many),
        comparison(**dict.fromkeys(many, math.inf)),
    )
    assert [first_in_words(one) for one in (alone, close, never)] == ["a", "a", "-"]
    assert lead_in_words(alone) == "4x ahead of b"
    assert lead_in_words(close) == "or b, c and 1 more"
    assert lead_in_words(never) == "nobody reaches 80 %"
    assert [lead_in_words(one, 10) for one in (alone, close, never)] == ["4x ahead", "or 3 more", ""]
    assert lead_in_words(close, 15) == "or b and 2 more"
    once = replace(alone.algorithms[1], seeds=3, time=Spread(math.inf, 40.0, math.inf))  # in one run of three
    assert lead_in_words(replace(alone, algorithms=(alone.algorithms[0], once))) == "others seldom get there"
    assert Swept("x", (({"rate": "1"}, alone),)).crowded
    assert not Swept("x", (({"rate": "1"}, comparison(a=10.0, b=40.0)),)).crowded
    others = ({"rate": "1"}, comparison(a=10.0, b=40.0)), ({"rate": "2"}, comparison(a=10.0, c=40.0))
    assert Swept("x", others).crowded  # lines would join what lies apart
    assert not Swept("x", (*others, ({"rate": "3"}, comparison(a=10.0, b=40.0, c=40.0)))).crowded  # lost runs


@pytest.mark.parametrize("width", [COLUMN, PAGE])
def test_nothing_on_a_map_covers_anything_else(width: float) -> None:
    every = {f"long_name_of_algorithm_{letter}": 20.0 for letter in "abcdefghijkl"}
    sizes = {"network": ["a slow and distant network", "two"], "batch": ["8", "16", "32"], "rate": ["0.1", "0.2"]}
    cells = [dict(zip(sizes, values, strict=True)) for values in product(*sizes.values())]
    swept = Swept("x", tuple((values, comparison(**every)) for values in cells))
    figure = Figure(figsize=(width, height(swept)), layout="constrained")
    FigureCanvasAgg(figure)
    winners(figure, swept)
    figure.draw_without_rendering()
    (axes,) = figure.axes
    texts = [*axes.texts, *axes.get_xticklabels(), *axes.get_yticklabels()]
    boxes = [text.get_window_extent() for text in texts if text.get_text()]
    assert len(boxes) >= 12 + 6 + 2  # combinations, rows, columns
    assert not [one for one, other in combinations(boxes, 2) if one.overlaps(other)]


def test_who_had_less_time_did_not_miss_the_target_for_longer() -> None:
    """Runs that end after some samples are over long before the horizon."""
    summary = comparison(a=10.0, b=math.inf)
    summary = replace(summary, algorithms=tuple(replace(one, limit=40.0) for one in summary.algorithms))
    shown = as_text(sweep_table(Swept("x", (({"rate": "1"}, summary),))))
    assert "> 40 s" in shown and "> 100 s" not in shown


def test_two_engines_agree_on_an_order_where_it_is_certain() -> None:
    """Of a, b and c all three pairs are certain at rate 1, two at rate 2, where b and c are half a second apart."""
    truth = [({"rate": "1"}, comparison(a=10.0, b=40.0, c=60.0)), ({"rate": "2"}, comparison(a=10.0, b=40.0, c=40.5))]
    model = [({"rate": "1"}, comparison(a=30.0, b=20.0, c=50.0)), ({"rate": "2"}, comparison(a=8.0, b=41.0, c=40.0))]
    found = agreement(Swept("x", tuple(truth)), Swept("x-sim", tuple(model)))
    assert found == Agreement(firsts=2, same_first=1, pairs=5, same_order=4)


def test_axes_may_be_called_as_measures_are(tmp_path: Path) -> None:
    """A matrix over `lr` and `time`, run, drawn, and loaded again with the values that the file has."""
    matrix = "matrix: {workload.lr: [0.05, 0.1], horizon.time: [5 s, 10 s]}\n"
    (tmp_path / "x.yaml").write_text(EXPERIMENT.replace("seeds: 1..3", "seeds: [1]") + matrix)
    done = command(tmp_path, "run", "x.yaml", "--engine", "sim")
    assert done.returncode == 0, done.stderr
    loaded = testbed.load(tmp_path / "results" / "x-sim")
    assert loaded.metrics["time_matrix"].unique().tolist() == ["5 s", "10 s"]
    assert loaded.summary.groupby(["lr_matrix", "time_matrix"]).size().tolist() == [2, 2, 2, 2]
    assert loaded.summary["lr"].tolist() == [float(lr) for lr in loaded.summary["lr_matrix"]]


def test_a_run_that_may_be_stopped_is_announced(sweep: Sweep) -> None:
    forecast = Forecast()
    for run in sweep.runs:
        forecast.learn(run, 7000)
    assert beyond_limit(sweep.runs[:1], forecast, 7001) == ""
    assert beyond_limit(sweep.runs[:1], forecast, 3600) == (
        "the run may take up to 1 h 57 min of this machine, and a run that has not ended after 60 min is stopped "
        "without a result; add --limit 14400"
    )


def test_names_stay_text_in_a_spreadsheet() -> None:
    names = ["=1+1", "@a", "+x", "-5 ms", "-5", "+1e3", "'=a", "a=b", "'a"]
    cells = list(as_cells(pd.DataFrame({"rate": names, "runs": range(9)}))["rate"])
    assert cells == ["'=1+1", "'@a", "'+x", "'-5 ms", "-5", "+1e3", "''=a", "a=b", "'a"]
    assert [from_cell(cell) for cell in cells] == names


def test_a_value_with_a_line_break_has_a_name_of_one_line(tmp_path: Path) -> None:
    (tmp_path / "x.yaml").write_text(EXPERIMENT + 'matrix: {workload.lr: {"a\\nb": 0.1, c: 0.2}}\n')
    assert [part.values for part in load_sweep(tmp_path / "x.yaml", catalogue()).parts] == [{"lr": "a b"}, {"lr": "c"}]


def test_a_long_comparison_says_how_far_it_is(
    caplog: pytest.LogCaptureFixture, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("testbed.runner.comparison.EVERY", -1.0)
    with caplog.at_level("INFO"):
        assert "".join(_told("abc", "read")) == "abc"
    assert caplog.messages == [f"{done} of 3 combinations read" for done in range(3)]
