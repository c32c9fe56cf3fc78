"""Tests for shortened tuning trials."""

from __future__ import annotations

from pathlib import Path

import pytest

from testbed.runner.loading import read_experiment
from testbed.runner.tuning import apply_tuning
from testbed.runner.tuning_trials import (
    find_horizon_fractions,
    find_pending_trials,
    list_staged_trials,
    load_trial_results,
)
from tests.support.cli import run_without_report

EXPERIMENT = """
network: {preset: star, workers: 2, links: {rate: 100 Mbit/s, rtt: 10 ms}}
workload: {data: digits, model: softmax, batch: 16, lr: 0.1}
compute: {step: 50 ms}
algorithms: [fedavg, ssgd, {use: fedavg, label: rare, local_steps: 200}]
tune: {lr: [0.01, 0.3], seeds: [1001], finalists: 2}
seeds: [1]
horizon: {time: 64 s, evaluate_every: 0.1 s, target: 80%}
engine: sim
"""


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
    assert find_horizon_fractions(full, results) == {"whole": 1.0}
    fraction = find_horizon_fractions(short, results)["short"]
    assert fraction < 1 and not find_pending_trials(short, results)
    outcomes = load_trial_results(full, results, {})["whole"]
    times = {label: min(item.time for item in rates.values()) for label, rates in outcomes.items()}
    fastest = sorted(times, key=lambda label: times[label])[:2]
    assert times[fastest[1]] <= 64 * fraction
    chosen, all_rates = (
        {item.label: item.lr for item in apply_tuning(sweep, results).first.algorithms} for sweep in (short, full)
    )
    assert chosen == {label: all_rates[label] for label in all_rates if label in fastest}
    assert all((results / run.experiment).is_dir() for run in list_staged_trials(short, results))


def test_trials_grow_until_enough_algorithms_reach_target(tmp_path: Path) -> None:
    (tmp_path / "x.yaml").write_text(EXPERIMENT.replace("80%", "99.9%").replace("64 s", "8 s"))
    result = run_without_report(tmp_path, "x.yaml")
    assert result.returncode == 0, result.stderr
    sweep, results = read_experiment(tmp_path / "x.yaml", None), tmp_path / "results"
    assert find_horizon_fractions(sweep, results) == {"x": 1.0}
    folders = sorted(path.name for path in (results / "x" / "trials").iterdir())
    assert folders == ["lr=0.01", "lr=0.01,within=2s", "lr=0.3", "lr=0.3,within=2s"]
