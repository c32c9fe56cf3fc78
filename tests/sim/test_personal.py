"""Tests for the personal accuracy: that of each worker's model on its own distribution."""

from dataclasses import replace
from itertools import permutations

import numpy as np
import pandas as pd
import pytest

import testbed as tb
from testbed.analysis.comparison import Comparison
from testbed.analysis.measures.curves import compute_target_scores
from testbed.analysis.measures.retarget import retarget
from testbed.analysis.text.axis_labels import format_time_label
from testbed.compute.evaluator import RunEvaluator
from testbed.compute.replicas import Replicas
from testbed.engines.sim.engine import SimEngine
from testbed.errors import UserError
from testbed.record.evaluations import Evaluations
from testbed.record.run_dir import RunDir
from testbed.runner.loading import read_experiment
from testbed.spec.horizon import Horizon
from testbed.spec.metric import METRICS
from testbed.spec.sections.target import parse_target_option
from testbed.workload.objective import Objective
from tests.support.cli import call_without_report
from tests.support.personal import WORKLOAD, check_against_plain_loop, make_personal_run, weigh_classes
from tests.support.small_runs import make_small_run

HORIZON = Horizon(5, 1, 0.6, "personal", score="workers")


def write(directory, horizon="target: {personal: 80%}", workload="", rest="algorithms: [fedavg]"):
    directory.mkdir(exist_ok=True)
    file = directory / "own.yaml"
    file.write_text(f"""
network: {{preset: star, workers: 3, links: {{bandwidth: 20 Mbit/s, rtt: 20 ms}}}}
workload: {{data: digits, model: softmax, batch_size: 16, lr: 0.1, partition: {{classes: 4}}, {workload}}}
compute: {{step: 20 ms}}
horizon: {{time: 2 s, evaluate_every: 0.25 s, {horizon}}}
engine: sim
{rest}
""")
    return file


def run_file(file):
    return call_without_report(tb.run, file, results=file.parent / "results").records


def collect(algorithm, rows, horizon=HORIZON):
    """Add evaluations, each given as its time, node, distance and the accuracy for each worker."""
    log = Evaluations(make_small_run(algorithm, workload=WORKLOAD, horizon=horizon))
    for time, node, distance, accuracies in rows:
        by_worker = [(0.0, accuracy) for accuracy in accuracies]
        log.add({"time": time, "node": node, "version": time, "distance": distance, "by_worker": by_worker})
    return log


def test_score_is_that_of_a_plain_loop(tmp_path):
    run = make_personal_run(tmp_path, "sim")
    SimEngine(lambda progress: None, jobs=1).run([(run, RunDir.for_run(tmp_path, run))])
    check_against_plain_loop(run, tmp_path)


def test_worker_without_a_model_uses_the_servers_in_any_order_of_arrival():
    rows = [
        (0, "server", None, (0.1, 0.1, 0.1)),
        (1, "server", None, (0.2, 0.3, 0.4)),
        (2, "(mean)", 1.0, (1, 1, 1)),
        (2, "w1", 1.0, (0.9, 0, 0)),
        (2, "w2", 1.0, (0, 0.8, 0)),
    ]
    for order in permutations(rows):
        log = collect("clustered_fl", order)
        assert log.score == pytest.approx((0.9 + 0.8 + 0.4) / 3)
        assert log.target_reached
    assert not collect("clustered_fl", rows, replace(HORIZON, sustain=2)).target_reached


@pytest.mark.parametrize(("algorithm", "score"), [("allreduce", 0.8), ("adpsgd", 0.4)])
def test_only_replica_stands_for_all_workers_only_if_they_share_it(algorithm, score):
    log = collect(algorithm, [(0, "w1", None, (0.1, 0.1, 0.2)), (1, "w1", None, (0.9, 0.8, 0.7))])
    assert log.score == pytest.approx(score)
    assert log.target_reached == (score > HORIZON.target)


@pytest.mark.slow
def test_listed_metric_changes_no_score_and_can_become_the_target(tmp_path):
    rest = "algorithms: [fedasync, clustered_fl]\nfair: true"
    plain = run_file(write(tmp_path / "plain", "target: 80%", rest=rest))
    listed = run_file(write(tmp_path / "listed", "target: 80%", "metrics: [personal]", rest))
    targeted = run_file(write(tmp_path / "targeted", rest=rest))

    assert "personal" not in [*plain.metrics, *plain.by_worker]
    assert set(plain.by_worker["node"]) == {"server", "(mean)"}
    with pytest.raises(ValueError, match='add "personal" to workload'):
        retarget(plain, "personal", 0.8)
    pd.testing.assert_frame_equal(compute_target_scores(listed), compute_target_scores(plain))
    retargeted = retarget(listed, "personal", 0.8)
    pd.testing.assert_frame_equal(compute_target_scores(retargeted), compute_target_scores(targeted))
    assert retargeted.horizon == targeted.horizon
    assert format_time_label(Comparison(targeted).summary) == "Time to 80% personal accuracy (s)"
    assert "options" in {caveat.kind for caveat in Comparison(plain).caveats}
    assert "options" not in {caveat.kind for caveat in Comparison(targeted).caveats}


@pytest.mark.slow
def test_worker_that_never_submits_is_named(tmp_path):
    rest = "algorithms: [local, {allreduce: {quorum: 1}}]\nfailures: {w3: 0.01 s}"
    caveats = Comparison(run_file(write(tmp_path, rest=rest))).caveats
    (caveat,) = (caveat for caveat in caveats if caveat.kind == "evaluation")
    assert caveat.subject == ("local",)
    assert "w3" in caveat.text


@pytest.mark.parametrize(
    ("horizon", "workload", "key"),
    [
        ("target: {personal: 80%}, score: average", "", "score"),
        ("target: {personal: 80%}, score: consensus", "", "score"),
        ("target: {personal: 80%}, evaluation: adaptive", "", "evaluation"),
        ("target: 80%, evaluation: adaptive", "metrics: [personal]", "evaluation"),
    ],
)
def test_conflicts_are_refused(tmp_path, horizon, workload, key):
    with pytest.raises(UserError, match=f"horizon.{key}: .*personal.*remove this key"):
        read_experiment(write(tmp_path, horizon, workload))


@pytest.mark.exhaustive
def test_custom_metric_keeps_its_name(tmp_path):
    (tmp_path / "custom.py").write_text("def personal(outputs, targets):\n    return 7.0\n")
    metrics = "metrics: [{function: ./custom.py:personal, direction: min}]"
    results = run_file(write(tmp_path, "target: {personal: 3}, score: average", metrics, "algorithms: [adpsgd]"))
    assert set(results.metrics["personal"]) == {7.0}
    assert set(results.by_worker.query("time > 0")["node"]) == {"(mean)"}
    assert METRICS[results.horizon.metric].format_target(3) == "personal 3"
    (run,) = results.specs.values()
    assert parse_target_option("personal 8", "accuracy", run.workload.metrics) == ("personal:min", 8)


@pytest.mark.exhaustive
def test_batch_norm_uses_the_statistics_of_the_worker(tmp_path):
    layers = "nn.Flatten(), nn.BatchNorm1d(64, eps=0.1, affine=False), nn.Linear(64, 10)"
    (tmp_path / "net.py").write_text(f"from torch import nn\ndef build():\n    return nn.Sequential({layers})\n")
    run = make_small_run("adpsgd", workload=replace(WORKLOAD, model=f"{tmp_path}/net.py:build"), horizon=HORIZON)
    objective = Objective.from_run(run)
    model = objective.initial - objective.gradient(objective.initial, 0, 0, 16)[0]
    workers = run.network.workers
    replicas = Replicas(1, 16, workers, (1, 1, 1), np.stack([model] * 3), per_worker=True)
    _, row, *_ = filter(None, RunEvaluator(objective, HORIZON, 1, workers=workers).evaluate(replicas))

    def score(samples):
        train = np.reshape(objective.reader.read_train(samples)[0], (-1, 64))
        test = np.reshape(objective.reader.read_test(0, len(objective.data.test_labels))[0], (-1, 64))
        features = (test - train.mean(axis=0)) / np.sqrt(train.var(axis=0) + 0.1)
        return weigh_classes(objective, 0, (features @ model[:640].reshape(10, 64).T + model[640:]).argmax(axis=1))

    assert row.by_worker[0][1] == pytest.approx(score(objective.parts[0]))
    assert row.by_worker[0][1] != pytest.approx(score(np.concatenate(objective.parts)))
