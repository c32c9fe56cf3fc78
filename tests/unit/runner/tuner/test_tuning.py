"""Tests for learning rate tuning and the evaluation of claims."""

import json
import math
import shutil
from dataclasses import replace
from pathlib import Path

import pandas as pd
import pytest

from testbed.analysis.measures.inference.speedup import Speedup
from testbed.analysis.text.tuning import describe_tuning
from testbed.paths import EXPERIMENTS
from testbed.record import load_results
from testbed.runner.experiment import ExecutionOptions, plan_experiment
from testbed.runner.loading import read_experiment
from testbed.runner.planning import ExperimentPlan
from testbed.runner.tuner.tuning import apply_winners, check_sweep_conflicts, list_trials
from testbed.runner.tuner.tuning_trials import TrialResult, select_best
from testbed.spec.loader.sweep import Sweep
from testbed.tools.studies.claim_schema import read_claims
from testbed.tools.studies.pages.claims import ClaimResult, describe_validation, render_overview
from tests.support.cli import run_cli, run_without_report
from tests.support.cli_cases import EXPERIMENT

CLAIMS = EXPERIMENTS / "claims.yaml"
TUNE = "tune: {lr: [0.01, 0.3], seeds: [1001]}\n"


def test_selects_fastest_rate() -> None:
    assert select_best({0.1: TrialResult(20.0, 1, 0.95), 0.2: TrialResult(10.0, 1, 0.85)}) == 0.2
    assert select_best({0.1: TrialResult(10.0, 1, 0.85), 0.2: TrialResult(10.0, 1, 0.95)}) == 0.2
    assert select_best({0.1: TrialResult(math.inf, 0, 0.7), 0.2: TrialResult(math.inf, 0, 0.6)}) == 0.1
    # reaching the target outranks the score
    assert select_best({0.1: TrialResult(math.inf, 1, 0.8), 0.2: TrialResult(math.inf, 0, 0.85)}) == 0.1


def test_algorithms_share_grid_and_tuning_seeds(tmp_path: Path) -> None:
    (tmp_path / "x.yaml").write_text(EXPERIMENT + TUNE + "matrix: {network.links.bandwidth: [5 Mbit/s, 50 Mbit/s]}\n")
    actual = list_trials(read_experiment(tmp_path / "x.yaml", "sim"), tmp_path)
    assert [(run.experiment.partition("=")[2], run.algorithm.label, run.workload.lr) for run in actual] == [
        (f"{rate}-Mbit-s,lr={lr}", label, lr) for rate in (5, 50) for lr in (0.01, 0.3) for label in ("ssgd", "fedavg")
    ]
    assert {run.seed for run in actual} == {1001}


@pytest.fixture(scope="module")
def finished(tmp_path_factory: pytest.TempPathFactory) -> Path:
    """Directory with a tuned, completed experiment."""
    folder = tmp_path_factory.mktemp("finished")
    (folder / "x.yaml").write_text(EXPERIMENT.replace("1..3", "[1]") + TUNE)
    result = run_cli(folder, "run", "x.yaml", "--engine", "sim")
    assert result.returncode == 0, result.stderr
    return folder


def test_runs_use_selected_rates(finished: Path) -> None:
    chosen = json.loads((finished / "results" / "x-sim" / "learning_rates.json").read_text())["x-sim"]
    assert chosen["ssgd"] == 0.3  # 10 s is far too short for lr = 0.01
    spec = (finished / "results" / "x-sim" / "ssgd" / "seed=1" / "spec.yaml").read_text()
    assert "lr: 0.3" in spec
    rerun = run_without_report(finished, "x.yaml", "--engine", "sim")
    assert "all runs of x-sim are already done" in rerun.stdout


def test_trials_use_validation_split(finished: Path) -> None:
    """Accuracy times sample count must be an integer: 144 validation samples (10% of 1,438), or 359 test samples."""
    for name, samples in {"x/trials/lr=0.3": 144, "x/trials/lr=0.01": 144, "x-sim": 359}.items():
        num_correct = load_results(finished / "results", name).metrics["accuracy"] * samples
        assert len(num_correct) and num_correct.to_numpy() == pytest.approx(num_correct.round().to_numpy(), abs=1e-6), (
            name
        )
    expected = "learning rates tuned on a held-out 10% of the training data"
    assert describe_tuning(load_results(finished / "results", "x-sim")) == expected
    runs = list_trials(read_experiment(finished / "x.yaml", "sim"), finished / "results")
    assert {run.workload.validation for run in runs} == {0.1}


def test_validation_fraction_is_configurable(tmp_path: Path) -> None:
    (tmp_path / "x.yaml").write_text(EXPERIMENT + TUNE.replace("}", ", validation: 20%}"))
    sweep = read_experiment(tmp_path / "x.yaml", "sim")
    assert {run.workload.validation for run in list_trials(sweep, tmp_path)} == {0.2}
    assert sweep.first.tune is not None and "a held-out 20% of the training data" in describe_validation(
        sweep.first.tune
    )


def test_quick_claims_match_full_claims() -> None:
    quick = CLAIMS.with_name("claims-quick.yaml")
    grids = [
        claim for claim in read_claims(CLAIMS).claims if claim.experiment.endswith(("-grid.yaml", "-networks.yaml"))
    ]
    for full, short in zip(grids, read_claims(quick).claims, strict=True):
        excluded = {"experiment", "where", "why"}
        assert short.model_dump(exclude=excluded) == full.model_dump(exclude=excluded)
        parts = read_experiment(CLAIMS.parent / full.experiment, None).configs
        actual = read_experiment(quick.parent / short.experiment, None).first
        expected = next(part.experiment for part in parts if part.experiment.network.network == actual.network.network)
        for section in ("workload", "compute", "algorithms", "horizon"):
            assert getattr(actual, section) == getattr(expected, section), section


@pytest.mark.exhaustive
def test_adding_a_worse_rate_keeps_finished_runs(finished: Path, tmp_path: Path) -> None:
    shutil.copytree(finished, tmp_path / "more")
    file = tmp_path / "more" / "x.yaml"
    file.write_text(file.read_text().replace("[0.01, 0.3]", "[0.01, 0.3, 0.0001]"))
    check_sweep_conflicts(read_experiment(file, "sim"), tmp_path / "more" / "results")
    result = run_without_report(file.parent, "x.yaml", "--engine", "sim")
    assert (result.returncode, result.stderr) == (0, "") and "all runs of x-sim are already done" in result.stdout


def test_rejects_overlapping_tuning_seeds(tmp_path: Path) -> None:
    (tmp_path / "x.yaml").write_text(EXPERIMENT + TUNE.replace("1001", "3"))
    result = run_cli(tmp_path, "check", "x.yaml")
    assert result.returncode == 2
    assert result.stderr.startswith("x.yaml:8: tune.seeds: seed 3 is also used for reported runs")


@pytest.mark.parametrize(
    ("speedup", "verdict"),
    [
        (Speedup(2.0, interval=(1.8, 2.2)), "reproduced"),
        (Speedup(1.3, interval=(1.2, 1.4)), "reproduced"),  # 0.9 * 1.43 = 1.287
        (Speedup(1.2, interval=(1.1, 1.3)), "partly reproduced"),
        (Speedup(2.0, interval=(0.9, 3.0)), "not reproduced"),
        (Speedup(0.5, "<"), "not reproduced"),
        (Speedup(4.0, ">"), "reproduced"),
        (Speedup(4.0), "reproduced"),  # a single seed each
        (None, "not reproduced"),
    ],
)
def test_verdict_depends_on_speedup_and_interval(speedup: Speedup | None, verdict: str) -> None:
    assert ClaimResult("ssgd", (1.43, 2.79), speedup).verdict == verdict
    if speedup is None or not speedup.bound:  # there is always a time per epoch
        per_epoch = ClaimResult("ssgd", (1.43, 2.79), Speedup(1.0, interval=(0.5, 2.0)), epoch=speedup)
        assert (per_epoch.verdict, per_epoch.epoch_verdict) == ("not reproduced", verdict)


def test_verdict_without_interval_requires_disjoint_ranges() -> None:
    assert ClaimResult("ssgd", (1.43, 2.79), Speedup(2.0, ">"), significant=False).verdict == "not reproduced"


def test_overview_lists_all_speedups() -> None:
    """Claims with the same baselines share a table, and reproduced speedups are bold."""
    claims = read_claims(CLAIMS).claims
    (first, baselines), second = (claims[0], list(claims[0].faster_than.items())[:4]), claims[1]
    fast, slow = Speedup(2.0, interval=(1.8, 2.2)), Speedup(0.5, interval=(0.4, 0.6))
    findings = [ClaimResult(label, claimed, fast, epoch=slow) for label, claimed in baselines]
    other = [ClaimResult("prague", (3.7, 3.7), Speedup(1.5, ">"))]
    lines = "\n".join(render_overview("All in all.", [(first, findings), (second, other)])).splitlines()
    assert lines[0] == "All in all."
    assert "| faster than | ssgd | fedavg | fedasync | esync |" in lines
    assert f"| {first.claim} |{' **2.00x** (0.50x) |' * 4}" in lines
    assert f"| {second.claim} | > 1.50x |" in lines


def test_claims_refer_to_existing_combinations() -> None:
    claims = read_claims(CLAIMS)
    sweeps = {name: read_experiment(CLAIMS.parent / name, None) for name in claims.experiments}
    for claim in claims.claims:
        for part in sweeps[claim.experiment].configs:
            assert claim.matches(part.values)
            assert {claim.algorithm, *claim.faster_than} <= {choice.label for choice in part.experiment.algorithms}


def test_trials_stop_at_target_and_are_shared_by_engines(finished: Path) -> None:
    default, simulated = (read_experiment(finished / "x.yaml", engine) for engine in (None, "sim"))
    assert list_trials(default, finished / "results") == list_trials(simulated, finished / "results")
    assert not ExperimentPlan(default, finished / "results").trials
    metrics = load_results(finished / "results", "x/trials/lr=0.3").metrics
    last = metrics.groupby("algorithm")["time"].max()
    target = default.first.horizon.target[1]
    reached = metrics[metrics["accuracy"] >= target].groupby("algorithm")["time"].min()
    assert len(reached) and (last[reached.index] == reached).all() and reached.min() < 10  # the horizon is 10 s


@pytest.mark.exhaustive
def test_diverging_rate_is_not_selected(tmp_path: Path) -> None:
    (tmp_path / "x.yaml").write_text(
        EXPERIMENT.replace("1..3", "[1]").replace("softmax", "mlp") + TUNE.replace("0.01", "1e6")
    )
    result = run_without_report(tmp_path, "x.yaml", "--engine", "sim")
    assert result.returncode == 0, result.stderr
    chosen = json.loads((tmp_path / "results" / "x-sim" / "learning_rates.json").read_text())["x-sim"]
    assert chosen == {"ssgd": 0.3, "fedavg": 0.3}
    for file in (tmp_path / "results").rglob("env.json"):
        metadata = json.loads(file.read_text())
        metadata["code"]["numpy"] = "1.0"
        file.write_text(json.dumps(metadata))
    rerun = run_without_report(tmp_path, "x.yaml", "--engine", "sim", "--dry-run")
    assert rerun.stdout.startswith("0 runs, ")  # diverged trials count as complete


@pytest.mark.exhaustive
def test_tuning_can_differ_between_combinations(tmp_path: Path) -> None:
    matrix = "matrix: {how: {known: {workload.lr: 0.2}, found: {tune.lr: [0.0001, 0.3], tune.seeds: [1001]}}}\n"
    (tmp_path / "x.yaml").write_text(EXPERIMENT.replace("1..3", "[1]") + matrix)
    result = run_cli(tmp_path, "run", "x.yaml", "--engine", "sim")
    assert result.returncode == 0, result.stderr
    table = pd.read_csv(tmp_path / "results" / "x-sim" / "sweep.csv")
    assert table.groupby("how")["lr"].agg(set).to_dict() == {"known": {0.2}, "found": {0.3}}


@pytest.mark.exhaustive
def test_final_score_tolerance_is_two_percent(finished: Path, tmp_path: Path) -> None:
    shutil.copytree(finished, tmp_path / "judged")
    folder = tmp_path / "judged"
    last = load_results(folder / "results", "x-sim").metrics.groupby("algorithm")["accuracy"].last()
    published = {"ssgd": f"{100 * last['ssgd'] * 1.019}%", "fedavg": float(last["fedavg"]) * 0.97}
    (folder / "mine.yaml").write_text(f"""
claims: [{{claim: A, source: B, experiment: x.yaml, algorithm: ssgd, faster_than: {{fedavg: [1, 2]}}}}]
endings:
  - {{claim: Good, source: B, experiment: x.yaml, final: {json.dumps(published)}}}
""")
    result = run_cli(folder, "claims", "mine.yaml", "--engine", "sim")
    assert result.returncode == 0, result.stderr
    chapter = (folder / "results" / "mine-sim.md").read_text().split("## Good")[1].split("\n## ")[0]
    actual = {row.split("|")[1].strip(): row.split("|")[4].strip() for row in chapter.splitlines() if row[:1] == "|"}
    assert (actual["SSGD"], actual["FedAvg"]) == ("reproduced", "not reproduced")
    assert "Good: ssgd reproduced, fedavg not reproduced" in result.stdout.splitlines()
    claims = (folder / "mine.yaml").read_text()
    (folder / "mine.yaml").write_text(claims[claims.index("endings:") :])
    scores_only = run_cli(folder, "claims", "mine.yaml", "--engine", "sim")
    assert scores_only.stdout.splitlines() == result.stdout.splitlines()[1:]  # speedup claims are optional
    for final, message in {
        "{ssgd: good}": 'endings[0].final.ssgd: expected a score such as 4.62 or an accuracy such as "80%", got "good"',
        "{sgd: 0.8}": '"sgd" is not an algorithm of x.yaml; did you mean "ssgd"?',
        "{ssgd: 82}": 'mine.yaml: accuracy must be at most 1, got 82; use e.g. "82%"',
    }.items():
        (folder / "mine.yaml").write_text(claims.replace(json.dumps(published), final))
        failure = run_cli(folder, "claims", "mine.yaml", "--engine", "sim")
        assert (failure.returncode, failure.stdout) == (2, "") and message in failure.stderr


@pytest.mark.exhaustive
def test_rejects_claim_about_eliminated_algorithm(finished: Path, tmp_path: Path) -> None:
    folder = shutil.copytree(finished, tmp_path / "judged")
    file = folder / "x.yaml"
    file.write_text(file.read_text().replace("seeds: [1001]", "seeds: [1001], finalists: 1"))
    shutil.rmtree(folder / "results" / "x-sim")
    assert run_cli(folder, "run", "x.yaml", "--engine", "sim").returncode == 0
    claim = "{claim: A, source: B, experiment: x.yaml, algorithm: ssgd, faster_than: {fedavg: [1, 2]}}"
    (folder / "mine.yaml").write_text(f"claims: [{claim}]")
    failure = run_cli(folder, "claims", "mine.yaml", "--engine", "sim")
    assert failure.returncode == 2
    assert "was eliminated during tuning in x.yaml; remove tune.finalists" in failure.stderr


def test_rejects_perplexity_below_one(tmp_path: Path) -> None:
    (tmp_path / "x.yaml").write_text(EXPERIMENT.replace("target: 90%", "target: {perplexity: 2}"))
    (tmp_path / "mine.yaml").write_text("""
claims: [{claim: A, source: B, experiment: x.yaml, algorithm: ssgd, faster_than: {fedavg: [1, 2]}}]
endings: [{claim: C, source: B, experiment: x.yaml, final: {ssgd: 80%}}]
""")
    result = run_cli(tmp_path, "claims", "mine.yaml")
    assert result.returncode == 2
    assert result.stderr == "mine.yaml: x.yaml measures perplexity, which must be at least 1, got 0.8\n"


def test_reruns_when_tuned_rate_changes(finished: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    sweep, results = read_experiment(finished / "x.yaml", "sim"), finished / "results"
    assert not plan_experiment(sweep, results, ExecutionOptions()).runs

    def fake_tuning(sweep: Sweep, searches: object) -> Sweep:
        (part,) = sweep.configs
        choices = tuple(replace(choice, lr=0.01) for choice in part.experiment.algorithms)
        return replace(
            sweep, configs=(replace(part, experiment=part.experiment.model_copy(update={"algorithms": choices})),)
        )

    monkeypatch.setattr(f"testbed.runner.planning.{apply_winners.__name__}", fake_tuning)
    rerun = plan_experiment(sweep, results, ExecutionOptions()).runs
    assert ("ssgd", 0.01) in {(run.algorithm.label, run.workload.lr) for run, _ in rerun}
