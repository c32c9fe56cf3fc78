"""Tests for the length and the scores of tuning trials."""

import math
from pathlib import Path

import pytest

from testbed.record.run_dir import RunDir
from testbed.record.tables import write_rows
from testbed.runner.loading import read_experiment
from testbed.runner.planning import ExperimentPlan
from testbed.runner.tuner.search import choose_repeat_seed
from testbed.runner.tuner.tuning import apply_tuning, list_trials
from testbed.runner.tuner.tuning_trials import (
    DIVERGED_RESULT,
    TrialResult,
    build_trial,
    load_result,
    rank_repeated,
    select_best,
)
from tests.support.cli import run_without_report
from tests.support.result_factory import FakeRun

EXPERIMENT = """
network: {preset: star, workers: 2, links: {bandwidth: 100 Mbit/s, rtt: 10 ms}}
workload: {data: digits, model: softmax, batch_size: 16, lr: 0.1}
compute: {step: 50 ms}
algorithms: [fedavg, ssgd, {use: fedavg, label: rare, local_steps: 200}]
tune: {lr: [0.01, 0.3], seeds: [1001], finalists: 2}
seeds: [1]
horizon: {time: 64 s, evaluate_every: 0.1 s, target: 80%}
engine: sim
"""


def list_time_limits(plan: ExperimentPlan) -> set[float]:
    """Return the horizons of the trials from which the winners are selected."""
    (state,) = plan.searches.values()
    return {trial.runs[0].horizon.time for trials in state.outcomes.values() for trial in trials}


@pytest.mark.exhaustive
def test_short_trials_find_the_same_finalists(tmp_path: Path) -> None:
    """An algorithm that has not reached the target when the runner-up does ranks third at best."""
    (tmp_path / "short.yaml").write_text(EXPERIMENT)
    (tmp_path / "whole.yaml").write_text(EXPERIMENT.replace(", finalists: 2", ""))
    for name in ("short", "whole"):
        result = run_without_report(tmp_path, f"{name}.yaml")
        assert result.returncode == 0, result.stderr
    results = tmp_path / "results"
    short, full = (read_experiment(tmp_path / f"{name}.yaml", None) for name in ("short", "whole"))
    assert list_time_limits(ExperimentPlan(full, results)) == {64}
    (limit,) = list_time_limits(ExperimentPlan(short, results))
    assert limit < 64 and not ExperimentPlan(short, results).trials
    outcomes = ExperimentPlan(full, results).searches["whole"].outcomes
    times = {label: min(item.time for item in trials.values()) for label, trials in outcomes.items()}
    fastest = sorted(times, key=lambda label: times[label])[:2]
    assert times[fastest[1]] <= limit
    chosen, all_rates = (
        {item.label: item.lr for item in apply_tuning(sweep, results).first.algorithms} for sweep in (short, full)
    )
    assert chosen == {label: all_rates[label] for label in all_rates if label in fastest}
    assert all((results / run.experiment).is_dir() for run in list_trials(short, results))


@pytest.mark.exhaustive
def test_trials_grow_until_enough_algorithms_reach_target(tmp_path: Path) -> None:
    (tmp_path / "x.yaml").write_text(EXPERIMENT.replace("80%", "99.9%").replace("64 s", "8 s"))
    result = run_without_report(tmp_path, "x.yaml")
    assert result.returncode == 0, result.stderr
    sweep, results = read_experiment(tmp_path / "x.yaml", None), tmp_path / "results"
    assert list_time_limits(ExperimentPlan(sweep, results)) == {8}
    assert len(list_trials(sweep, results)) == 12  # two stages, two rates and three algorithms
    folders = sorted(path.name for path in (results / "x" / "trials").iterdir())
    assert folders == ["lr=0.01", "lr=0.01,within=2s", "lr=0.3", "lr=0.3,within=2s"]


def test_lowest_final_loss_wins_if_no_trial_reaches_the_target(tmp_path: Path) -> None:
    """The winner is neither the first trial, nor the last, nor the one with the lowest loss at any time."""
    (tmp_path / "x.yaml").write_text(EXPERIMENT.replace("80%", "{loss: 0.1}"))
    experiment, outcomes = read_experiment(tmp_path / "x.yaml", None).first, {}
    for lr, losses in {0.01: (2.0, 1.5), 0.1: (1.0, 0.5), 0.3: (0.25, 0.75)}.items():
        trial = build_trial(experiment, f"lr={lr}", experiment.algorithms[0], {"lr": lr}, 64.0)
        (run,) = trial.runs
        tables = FakeRun("fedavg", run.seed, [(10.0, 0.5), (60.0, 0.5)]).build_rows()
        tables["metrics"] = [row | {"loss": loss} for row, loss in zip(tables["metrics"], losses, strict=True)]
        run_dir = RunDir.for_run(tmp_path, run)
        run_dir.begin(run, {})
        for table, rows in tables.items():
            write_rows(run_dir.table_path(table), table, rows)
        run_dir.finish()
        outcomes[lr] = load_result(trial, tmp_path)
    assert select_best(outcomes) == 0.1
    assert list(outcomes.values()) == [TrialResult(math.inf, 0, score) for score in (-1.5, -0.5, -0.75)]


def test_end_of_a_swinging_curve_is_averaged(tmp_path) -> None:
    (tmp_path / "x.yaml").write_text(EXPERIMENT.replace(", finalists: 2", ""))
    sweep, curves = read_experiment(tmp_path / "x.yaml", None), {0.01: [0.6] * 12, 0.3: [0.3, 0.7] * 6}
    for run in list_trials(sweep, tmp_path):
        points = [(5.0 * index, score) for index, score in enumerate(curves[run.workload.lr], 1)]
        run_dir = RunDir.for_run(tmp_path, run)
        run_dir.begin(run, {})
        for table, rows in FakeRun(run.algorithm.label, run.seed, points).build_rows().items():
            write_rows(run_dir.table_path(table), table, rows)
        run_dir.finish()
    assert {config.lr for config in apply_tuning(sweep, tmp_path).first.algorithms} == {0.01}


def test_repeated_trials_rank_by_mean_time_then_by_successes() -> None:
    def reach(time: float) -> TrialResult:
        return TrialResult(time, 1, 0.8)

    def miss(score: float) -> TrialResult:
        return TrialResult(math.inf, 0, score)

    best_first = [
        (reach(20), reach(22)), (reach(10), reach(40)), (reach(5), miss(0.1)), (miss(0.7), reach(9)),
        (miss(0.5), miss(0.7)), (miss(0.7), miss(0.3)), (reach(1), DIVERGED_RESULT),
    ]  # fmt: skip
    keys = [rank_repeated(first, repeat, 1) for first, repeat in best_first]
    assert keys == sorted(set(keys))


def test_repeat_seed_avoids_all_other_seeds() -> None:
    assert choose_repeat_seed([7, 3], [1_000_007, 1_000_008]) == 1_000_009
    assert choose_repeat_seed([2**63 - 1], [1]) == 999_999
