"""Divergence, privacy budgets and server restarts, from an experiment to its results."""

import math

import pytest
from scipy.optimize import brentq
from scipy.special import log_ndtr, ndtr

import testbed
from testbed.analysis.comparison import Comparison
from testbed.analysis.measures import privacy
from testbed.analysis.text.outcomes import format_outcome
from testbed.record.results import load
from testbed.runner.loading import read_experiment
from testbed.runner.tuner.tuning import list_trials
from tests.support.cli import run_cli

pytestmark = pytest.mark.exhaustive

EXPERIMENT = """\
network: {preset: star, workers: 4, links: {bandwidth: 100 Mbit/s, rtt: 10 ms}}
workload: {data: digits, model: mlp, batch_size: 16, lr: 0.1}
compute: {step: 10 ms}
engine: sim
horizon: {time: 3 s, evaluate_every: 0.25 s, target: 80%, until_target: true}
"""
ALGORITHMS = """\
algorithms:
  - fedavg: {label: mean, faulty: 1, attack_scale: 10000}
  - fedavg: {label: median, faulty: 1, attack_scale: 10000, aggregator: median}
  - fedavg: {label: noisy, fraction: 0.5, dp_clip: 1, dp_server_noise: 0.01, dp_delta: 0.001}
"""


def compute_exact_epsilon(sigma, delta):
    """Return the epsilon of one Gaussian mechanism with sensitivity 1 (Balle and Wang 2018, theorem 8)."""

    def excess(epsilon):
        tail = math.exp(epsilon + log_ndtr(-0.5 / sigma - epsilon * sigma))
        return ndtr(0.5 / sigma - epsilon * sigma) - tail - delta

    return brentq(excess, 0, 1e8)


@pytest.fixture(scope="module")
def finished(tmp_path_factory):
    directory = tmp_path_factory.mktemp("outcomes")
    (directory / "x.yaml").write_text(EXPERIMENT + ALGORITHMS)
    return directory / "results" / "x", run_cli(directory, "run", "x.yaml", "--jobs", "1")


def test_divergence_is_a_result_with_its_time(finished):
    folder, process = finished
    assert process.returncode == 0 and "RuntimeWarning" not in process.stderr, process.stderr
    results, comparison = testbed.load(folder), Comparison(load(folder))
    times = results.runs.set_index("algorithm")["diverged_at"].dropna()
    spans = results.spans[results.spans["algorithm"] == "mean"]
    assert list(times.index) == ["mean"] and times["mean"] == pytest.approx(spans["end"].max(), abs=0.02)
    assert f"diverged at {times['mean']:.3g} s" in " ".join(process.stdout.split())
    row = comparison.ranking["mean"]
    assert (row.num_seeds, row.num_reached, row.limit) == (1, 0, 3)
    assert format_outcome(next(row for row in comparison.summary.ranked if row.algorithm == "mean")) == "diverged"
    assert [row.algorithm for row in comparison.summary.ranked if row.incidents.divergences] == ["mean"]
    assert [caveat.kind for caveat in comparison.caveats if caveat.severity == "error"] == ["divergence"]


def test_epsilon_composes_the_rounds_of_the_most_frequent_worker(finished):
    folder, process = finished
    results = testbed.load(folder)
    (row,) = results.privacy.to_dict("records")
    updates = results.messages.query("algorithm == 'noisy' and tag == 'trained'")
    assert row["updates"] == updates["source"].value_counts().max()
    exact = compute_exact_epsilon(0.01 / 2 / math.sqrt(row["updates"]), 0.001)
    assert exact <= row["epsilon"] < 1.02 * exact and row["epsilon_to_target"] <= row["epsilon"]
    assert f"epsilon is {row['epsilon']:,.0f} at delta 0.001" in " ".join(process.stdout.split())


@pytest.mark.parametrize(("multiplier", "count"), [(0.01, 1), (4, 10), (100, 3), (20, 1000)])
def test_epsilon_bounds_that_of_the_gaussian_mechanism(multiplier, count):
    exact = compute_exact_epsilon(multiplier / 2 / math.sqrt(count), 1e-5)
    assert exact <= privacy.compute_epsilon(multiplier, count, 1e-5) < 1.15 * exact


def test_missing_accountant_gives_a_hint(finished, monkeypatch):
    monkeypatch.setattr(privacy, "find_spec", lambda name: None)
    monkeypatch.setattr(privacy, "compute_epsilon", privacy.compute_epsilon.__wrapped__)
    (caveat,) = (item for item in Comparison(load(finished[0])).caveats if item.kind == "privacy")
    assert str(caveat).endswith("epsilon is unknown; run pip install opacus")


def test_check_warns_about_servers_that_cannot_restart(tmp_path):
    rest = "algorithms: [fedavg, ssp, hips, clustered_fl, adpsgd]\nfailures: {server: {at: 1 s, duration: 1 s}}"
    (tmp_path / "x.yaml").write_text(EXPERIMENT + rest)
    process = run_cli(tmp_path, "check", "x.yaml")
    text = " ".join((process.stdout + process.stderr).split())
    assert process.returncode == 0 and text.count("cannot restart") == 2
    assert "hips: its server cannot restart" in text and "clustered_fl: its server cannot restart" in text


def test_epochs_replace_steps(tmp_path):
    (tmp_path / "x.yaml").write_text(EXPERIMENT + "algorithms: [{fedavg: {local_epochs: 1, local_steps: 10}}]")
    process = run_cli(tmp_path, "check", "x.yaml")
    assert process.returncode == 2 and "local_steps and local_epochs both" in " ".join(process.stderr.split())


@pytest.mark.parametrize(
    ("entry", "space"), [("{fedavg: {local_epochs: 1}}", "{}"), ("fedavg", "{fedavg: {local_epochs: [1, 2]}}")]
)
def test_search_omits_steps_if_it_has_epochs(tmp_path, entry, space):
    (file := tmp_path / "x.yaml").write_text(EXPERIMENT + f"algorithms: [{entry}]\ntune: {{trials: 4, space: {space}}}")
    trials = [run.algorithm.hyper for run in list_trials(read_experiment(file), tmp_path)]
    assert any("local_epochs" in hyper for hyper in trials) and not any("local_steps" in hyper for hyper in trials)
