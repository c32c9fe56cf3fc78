"""A hyperparameter search from start to finish, with an algorithm whose time to target is its hyperparameter."""

import json

import pandas as pd
import pytest

from testbed.analysis.text.tuning import describe_tuning
from testbed.record import load_results
from testbed.runner.events import Listener
from testbed.runner.executor import LocalExecutor
from testbed.runner.loading import read_experiment
from testbed.runner.planning import ExperimentPlan
from testbed.runner.tuner.search import count_trials
from testbed.runner.tuner.tuning_trials import run_trials
from testbed.spec.parsing.diagnostics import SpecError
from testbed.workload.partition.iid_sampling import make_node_rng
from tests.support.cli import run_without_report
from tests.support.timeout import TIMEOUT

ALGORITHM = """
from dataclasses import dataclass
from testbed.api import Algorithm, Range

@dataclass(frozen=True)
class Hyper:
    delay: float = 30.0

class Delayed(Algorithm[Hyper]):
    Hyper = Hyper
    search_space = {"delay": Range(1.0, 17.0, log=False)}

    async def worker(self, node):
        model = await node.train(node.initial_model(), 100)
        await node.sleep(self.hyper.delay - node.now() - 0.01)
        node.snapshot(model, 1)
"""
EXPERIMENT = """
network: {preset: star, workers: 1, links: {bandwidth: 10 Mbit/s, rtt: 20 ms}}
workload: {data: digits, model: softmax, batch_size: 16, lr: 0.1}
compute: {step: 1 ms}
algorithms: [./delayed.py]
horizon: {time: 40 s, evaluate_every: 1 s, target: 60%}
tune: {trials: 6, lr: [0.2], momentum: [0.5]}
engine: sim
"""


@pytest.mark.exhaustive
def test_search_selects_the_fastest_trial_stops_slower_ones_and_can_be_extended(tmp_path):
    def run(text):
        (tmp_path / "x.yaml").write_text(text)
        result = run_without_report(tmp_path, "x.yaml")
        assert result.returncode == 0, result.stderr
        (spec,) = load_results(tmp_path / "results", "x").specs.values()
        return result, spec, pd.read_csv(tmp_path / "results" / "x" / "trials.csv")

    (tmp_path / "delayed.py").write_text(ALGORITHM)
    result, spec, trials = run(EXPERIMENT)
    assert [json.loads(text)["delay"] for text in trials["settings"]] == [30, 9, 5, 13, 7, 15]  # the default first
    assert trials["time_limit"].tolist() == [40, 40, 40, 40, 15, 15]  # the third best time and two evaluations
    assert trials["time"].tolist() == [30, 9, 5, 13, 7, 15]
    assert trials["repeat_time"].fillna(0).tolist() == [0, 9, 5, 0, 7, 0]
    assert trials["selected"].tolist() == [False, False, True, False, False, False]
    assert (spec.algorithm.hyper, spec.workload.lr, spec.workload.momentum) == ({"delay": 5.0}, 0.2, 0.5)
    assert (spec.workload.validation, spec.seed, spec.horizon.time) == (0, 1, 40)
    assert "selected {lr: 0.2, delay: 5, sgd_momentum: 0.5} for delayed" in result.stdout
    assert "edge" not in result.stdout

    finished = {path: path.stat().st_mtime_ns for path in (tmp_path / "results" / "x" / "trials").rglob("DONE")}
    result, spec, trials = run(EXPERIMENT.replace("trials: 6", "trials: 15"))
    assert len(finished) == 6 + 3 and all(path.stat().st_mtime_ns == time for path, time in finished.items())
    assert len(trials) == 15 and spec.algorithm.hyper == {"delay": 2.0}
    delays = trials["settings"].map(lambda text: json.loads(text)["delay"])
    assert trials["time"].isna().tolist() == (delays > trials["time_limit"]).tolist() and trials["time"].hasnans
    assert "edge of the search: delay 2 (delayed)" in result.stdout
    assert 'set "delay: {min: 0.' in result.stdout and '}" under tune.space.delayed' in result.stdout


LUCKY = ALGORITHM.replace(
    "await node.sleep(self.hyper.delay",
    f"""is_unlucky = self.hyper.delay == 5 and node.rng.random() != {make_node_rng(1001, 0).random()}
        await node.sleep((20 if is_unlucky else self.hyper.delay)""",
)
"""A delay of 5 is the fastest with the tuning seed only."""


@pytest.mark.slow
def test_second_seed_overrules_a_lucky_trial_after_an_interruption(tmp_path):
    (tmp_path / "delayed.py").write_text(LUCKY)
    (tmp_path / "x.yaml").write_text(EXPERIMENT.replace("trials: 6", "trials: 3"))
    results, sweep = tmp_path / "results", read_experiment(tmp_path / "x.yaml")
    for _ in range(2):  # all batches but the repeats
        run_trials(ExperimentPlan(sweep, results).trials, LocalExecutor(None, 1, TIMEOUT), Listener(), keep_going=False)
    assert [run.seed for run, _ in ExperimentPlan(sweep, results).trials] == [1_001_001] * 3 and count_trials(
        sweep
    ) == 3 + 3
    assert run_without_report(tmp_path, "x.yaml").returncode == 0
    trials, records = pd.read_csv(results / "x/trials.csv"), load_results(results, "x")
    assert (trials["time"].tolist(), trials["repeat_time"].tolist()) == ([30, 9, 5], [30, 9, 20])
    assert trials["selected"].tolist() == [False, True, False] and len(list(results.glob("x/trials/*"))) == 6
    assert records.specs["delayed", 1].algorithm.hyper == {"delay": 9}
    assert describe_tuning(records).endswith("with the best 3 repeated on another seed")


@pytest.mark.exhaustive
def test_default_settings_win_if_the_space_has_nothing_better(tmp_path):
    (tmp_path / "delayed.py").write_text(ALGORITHM.replace("= 30.0", "= 2.0"))
    (tmp_path / "x.yaml").write_text(EXPERIMENT.replace("trials: 6", "trials: 2"))
    assert "selected {lr: 0.2, delay: 2, sgd_momentum: 0.5}" in run_without_report(tmp_path, "x.yaml").stdout


@pytest.mark.exhaustive
def test_stored_trial_results_are_checked_against_their_runs(tmp_path):
    (tmp_path / "delayed.py").write_text(ALGORITHM)
    (tmp_path / "x.yaml").write_text(EXPERIMENT.replace("trials: 6", "trials: 2"))

    def run():
        assert run_without_report(tmp_path, "x.yaml").returncode == 0
        return pd.read_csv(tmp_path / "results/x/trials.csv")

    slow, fast = (tmp_path / "results" / name / "result.json" for name in run()["directory"])
    slow.write_text(slow.read_text().replace('"time": 30', '"time": 28'))
    fast.write_text("{")
    assert run()["time"].tolist() == [28, 9]
    (slow.parent / "seed=1001/metrics.parquet").touch()
    assert run()["time"].tolist() == [30, 9]


@pytest.mark.exhaustive
def test_kept_algorithms_are_tuned_first_and_limit_the_others(tmp_path):
    algorithms = (
        "[{use: ./delayed.py, label: fast}, {use: ./delayed.py, label: slow}, {use: ./delayed.py, label: kept}]"
    )
    tune = """tune:
  trials: 2
  effective_lr: [0.4]
  momentum: [0.5]
  target: 50%
  finalists: 1
  keep: [kept]
  space: {fast: {delay: [3]}, slow: {delay: [15]}, kept: {delay: [9], lr: [0.3]}}
"""
    text = EXPERIMENT.replace("[./delayed.py]", algorithms).replace(
        "tune: {trials: 6, lr: [0.2], momentum: [0.5]}", tune
    )
    (tmp_path / "x.yaml").write_text(text)
    (tmp_path / "delayed.py").write_text(ALGORITHM)
    result = run_without_report(tmp_path, "x.yaml")
    assert result.returncode == 0, result.stderr
    trials = pd.read_csv(tmp_path / "results" / "x" / "trials.csv")
    assert trials["time_limit"].tolist() == [11, 11, 11, 11, 40, 40]  # the kept algorithm's 9 s and two evaluations
    assert set(trials.dropna(subset="repeat_seed")["algorithm"]) == {"fast", "kept"}
    specs = load_results(tmp_path / "results", "x").specs
    assert {label: spec.workload.lr for (label, _), spec in specs.items()} == {"fast": 0.2, "kept": 0.3}
    trial, *_ = load_results(tmp_path / "results", trials["directory"][0].rpartition("/")[0]).specs.values()
    assert (trial.horizon.target, specs["fast", 1].horizon.target) == (0.5, 0.6)


@pytest.mark.parametrize(
    ("settings", "message"),
    [
        ("keep: [delayed]", "tune.keep: has no effect without a limit"),
        ("keep: [delayd], finalists: 1", 'did you mean "delayed"'),
        ("target: {loss: 0.5}", "tune.target: must use the metric of horizon.target, which is accuracy"),
        ("effective_lr: [0.1]", 'tune.effective_lr: cannot be combined with "lr"'),
        ("space: {delayed: {lr: [fast]}}", "tune.space.delayed.lr: expected learning rates above 0"),
    ],
)
@pytest.mark.exhaustive
def test_rejects_invalid_search(settings, message, tmp_path):
    (tmp_path / "x.yaml").write_text(EXPERIMENT.replace("trials: 6", f"trials: 6, {settings}"))
    (tmp_path / "delayed.py").write_text(ALGORITHM)
    with pytest.raises(SpecError, match=message):
        read_experiment(tmp_path / "x.yaml")


@pytest.mark.exhaustive
def test_search_that_no_longer_varies_an_extension_keeps_the_old_results(tmp_path):
    def run(*options, tune="trials: 2"):
        (tmp_path / "x.yaml").write_text(EXPERIMENT.replace("trials: 6", tune))
        return run_without_report(tmp_path, "x.yaml", *options)

    def read_winner(name):
        (spec,) = load_results(tmp_path / "results", name).specs.values()
        return spec.algorithm.hyper

    (tmp_path / "delayed.py").write_text(ALGORITHM.replace("search_space", "published = ()\n    extension_space"))
    assert run(tune="trials: 2, extensions: true").returncode == 0
    refused = run()
    assert refused.returncode == 2 and "--replace" in refused.stderr
    assert run("--replace").returncode == 0
    assert (read_winner("x-replaced-1"), read_winner("x")) == ({"delay": 9}, {})


@pytest.mark.exhaustive
def test_a_search_keeps_or_repeats_all_trials_of_an_earlier_version(tmp_path):
    (tmp_path / "delayed.py").write_text(ALGORITHM)
    (tmp_path / "x.yaml").write_text(EXPERIMENT.replace("trials: 6", "trials: 4"))
    results = tmp_path / "results"
    sweep = read_experiment(tmp_path / "x.yaml")

    def execute(trials):
        run_trials(trials, LocalExecutor(None, 1, TIMEOUT), Listener(), keep_going=False)

    def read_environments():
        return {path: json.loads(path.read_text()) for path in results.glob("x/trials/*/*/seed=*/env.json")}

    def make_earlier():
        for path, environment in read_environments().items():
            environment["code"]["numpy"] = "0.1"
            path.write_text(json.dumps(environment))

    execute(ExperimentPlan(sweep, results).trials)
    execute(ExperimentPlan(sweep, results).trials[:1])  # interrupted in the second batch
    make_earlier()
    for _ in range(3):  # two batches and the repeats
        execute(ExperimentPlan(sweep, results).trials)
    assert [item["code"]["numpy"] == "0.1" for item in read_environments().values()] == [False] * (4 + 3)
    make_earlier()
    assert not ExperimentPlan(sweep, results).trials
