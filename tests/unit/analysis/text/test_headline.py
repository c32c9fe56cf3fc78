"""Tests for the one-sentence summary of an experiment."""

import math
from dataclasses import replace
from pathlib import Path

import pytest

from testbed.analysis.comparison import summarise
from testbed.analysis.measures.algorithm_summary import Estimate
from testbed.analysis.quantities import format_time
from testbed.analysis.text.headline import format_headline
from testbed.record import load_results
from testbed.record.run_dir import RunDir
from tests.support.result_factory import FakeRun, make_run_spec, write_demo_results


def make_headline(directory: Path, times: dict[str, list[float | None]]) -> str:
    """Return the headline for runs that reach 80% at `times`, one per seed. None means a final score of 50%."""
    for label, ends in times.items():
        for seed, time in enumerate(ends, start=1):
            FakeRun(label, seed, [(1.0, 0.5), (time or 100.0, 0.5 if time is None else 0.8)]).write(directory)
    return format_headline(summarise(load_results(directory, "demo")))


@pytest.mark.parametrize(
    ("times", "sentence"),
    [
        (
            {"fedavg": [22.9, 23.4, 24.1], "ssgd": [54.0, 54.1, 60.0]},
            "FedAvg reaches 80% first, in 23.4 s. SSGD takes 54.1 s, 2.3x as long (untuned). "
            "The lead is statistically significant.",
        ),
        (
            {"fedavg": [33.0, 36.0, 44.0], "nbsync": [30.0, 37.0, 50.0], "ssgd": [63.0, 69.0, 84.0]},
            "FedAvg (36 s) and NBSync (37 s) reach 80% first, but are too close to call with three seeds. "
            "SSGD takes 69 s.",
        ),
        (
            {"a": [20.0, 30.0, 40.0], "b": [39.0, 45.0, 50.0]},  # the interval of the speedup is [0.88, 2.70]
            "a (30 s) and b (45 s) reach 80%, but are too close to call with three seeds.",
        ),
        (
            {"a": [12.0, 14.0, 19.0], "b": [29.0, 26.0, 22.0]},  # the ratios 2.4, 1.9 and 1.2 allow a factor below 1
            "a reaches 80% first, in 14 s. b takes 26 s, 1.9x as long (untuned). "
            "The lead holds in all 3 seeds, which are too few to be certain.",
        ),
        (
            {"a": [2.0, 2.0], "b": [4.0, 4.0]},  # one evaluation interval apart
            "a (2 s) and b (4 s) reach 80%, within one evaluation of each other. "
            "The evaluation interval, 2 s, is too long to tell them apart.",
        ),
        (
            {name: [20.0] for name in "abcdefg"},
            "a (20 s), b (20 s), c (20 s), d (20 s), e (20 s) and 2 more tie for the shortest time to 80%. "
            "The results are identical.",
        ),
        (
            {"a": [24.0, 24.0], "b": [None, None]},
            "a reaches 80% first, in 24 s. b does not reach it within 120 s. "
            "The lead holds in both seeds, which are too few to be certain.",
        ),
        (
            {"a": [20.0], "b": [60.0]},
            "a reaches 80% first, in 20 s. b takes 60 s, 3.0x as long (untuned). With one seed, the lead is uncertain.",
        ),
        (
            {"a": [10.0, 20.0, 30.0], "b": [15.0, None, None]},  # three seeds with ratios 1.5, > 6 and > 4
            "a reaches 80% first, in 20 s. b does not reach it within 120 s in most seeds. The lead is uncertain.",
        ),
        ({"a": [20.0, 22.0, None]}, "a reaches 80% in 22 s (2 of 3 seeds)."),
        ({"a": [None]}, "a does not reach 80% within 120 s; it ends at 50.0%."),
        ({"a": [None, None], "b": [None, None]}, "No algorithm reaches 80% within 120 s. a comes closest, with 50.0%."),
        (
            {"a": [None, None, 20.0], "b": [None, None, None]},
            "No algorithm reaches 80% within 120 s in most seeds, only a in 1 of 3 seeds.",
        ),
    ],
)
def test_headline(tmp_path: Path, times: dict[str, list[float | None]], sentence: str) -> None:
    """Runs are paired by seed, so the intervals follow from the per-seed ratios."""
    assert make_headline(tmp_path, times) == sentence


def test_early_stop_is_not_reported_as_slower(tmp_path: Path) -> None:
    write_demo_results(tmp_path)
    summary = summarise(load_results(tmp_path, "demo"))
    first, *others = summary.algorithms
    censored = Estimate(math.inf, math.inf, math.inf)
    rival = replace(others[0], algorithm="sgd", time=censored, limit=first.time.value / 2)
    sentence = format_headline(replace(summary, algorithms=(first, rival), baseline="sgd"))
    assert "sgd stops short of the target after 11 s. The lead is uncertain." in sentence


def test_counts_excluded_runs(tmp_path: Path) -> None:
    write_demo_results(tmp_path)
    RunDir(tmp_path / "demo/ssgd/seed=4").fail("out of memory")
    headline = format_headline(summarise(load_results(tmp_path, "demo")))
    assert headline.startswith("Partial result, from 6 of 8 runs. FedAvg reaches 80% first")


def test_no_finished_runs(tmp_path: Path) -> None:
    run = make_run_spec("a", 1)
    directory = RunDir.for_run(tmp_path, run)
    directory.begin(run, {})
    directory.fail("out of memory")
    headline = format_headline(summarise(load_results(tmp_path, "demo")))
    assert headline == "No run of demo has finished."


def test_formats_finite_and_censored_times() -> None:
    assert [format_time(time, 120) for time in (9.04, 1234.5, float("inf"))] == ["9.04 s", "1,234 s", "> 120 s"]


@pytest.mark.parametrize(
    ("early_score", "rival_times", "sentence", "is_settled"),
    [
        (0.5, (), "The results are identical.", True),
        (0.6, (), "", False),
        (0.5, (90.0, 95.0, 99.0), "The results of mine and NBSync are identical.", True),
        (0.5, (25.0, 21.0, 23.0), "The results of mine and NBSync are identical.", False),
    ],
)
def test_identical_results_need_no_more_seeds(early_score, rival_times, sentence, is_settled, tmp_path):
    for seed in (1, 2, 3):
        FakeRun("nbsync", seed, [(10.0, 0.5), (20.0 + seed, 0.9)]).write(tmp_path)
        FakeRun("mine", seed, [(10.0, early_score), (20.0 + seed, 0.9)]).write(tmp_path)
    for seed, time in enumerate(rival_times, 1):
        FakeRun("ssgd", seed, [(time, 0.9)]).write(tmp_path)
    summary = summarise(load_results(tmp_path, "demo"))
    headline = format_headline(summary)
    assert sentence in headline and ("identical" in headline) == bool(sentence)
    assert summary.is_settled == is_settled
