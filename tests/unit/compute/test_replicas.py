"""Tests for the joint evaluation of replicas."""

import dataclasses

import numpy as np
import pytest

from testbed.compute.replicas import LatestReplicas, Replicas, evaluate_replicas
from testbed.compute.snapshot import Evaluation, Snapshot
from testbed.record.tables import MEAN
from testbed.spec.horizon import Horizon
from testbed.spec.run import Failure, Workload
from testbed.workload.objective import Objective
from testbed.workload.training import NonFiniteError
from tests.support.result_factory import make_run_spec

OBJECTIVE = Objective(Workload("digits", "softmax", 16, 0.1), 2, 1)


def make_replicas(*models: np.ndarray, per_worker: bool = True) -> Replicas:
    names, versions = tuple(f"w{i + 1}" for i in range(len(models))), tuple(range(7, 7 + len(models)))
    return Replicas(12.0, 640, names, versions, np.stack(models), per_worker)


def evaluate_rows(captured: Replicas) -> list[Evaluation]:
    return [row for row in evaluate_replicas(OBJECTIVE, captured) if row is not None]


def test_evaluates_mean_and_each_replica() -> None:
    """Offsets of 3 and -1 in all 650 dimensions have mean 1, at a distance of 2 * sqrt(650) from each."""
    base, ones = OBJECTIVE.initial, np.ones(650, np.float32)
    mean, first, second = evaluate_rows(make_replicas(base + 3 * ones, base - 5 * ones + 4 * ones))
    assert [row.node for row in (mean, first, second)] == [MEAN, "w1", "w2"]
    assert [row.version for row in (mean, first, second)] == [8, 7, 8]
    distance = 2 * 650**0.5
    assert [row.distance for row in (mean, first, second)] == pytest.approx([distance] * 3, rel=1e-5)
    for row, model in ((mean, base + ones), (first, base + 3 * ones)):
        expected = OBJECTIVE.evaluate(model, 0, 359)
        assert row.loss == pytest.approx(expected.losses.sum() / 359, rel=1e-5)
        assert row.accuracy == pytest.approx(expected.correct.sum() / 359)
    assert {row.time for row in (mean, first, second)} == {12.0}


def test_batched_evaluation_matches_each_mlp() -> None:
    """Twenty replicas and their mean take two batches."""
    objective = Objective(Workload("digits", "mlp", 16, 0.1), 2, 1)
    models = np.random.default_rng(1).normal(0, 0.2, (20, objective.dimension)).astype(np.float32)
    models[7] = models[3]
    _, *rows = (row for row in evaluate_replicas(objective, make_replicas(*models)) if row is not None)
    inputs, labels = objective.reader.read_test(0, 359)
    for row, model in zip(rows, models.astype(np.float64), strict=True):
        w1, b1, w2, b2 = (model[tensor.start : tensor.stop].reshape(tensor.shape) for tensor in objective.tensors)
        logits = np.maximum(inputs.reshape(359, -1) @ w1.T + b1, 0) @ w2.T + b2
        losses = np.log(np.exp(logits).sum(axis=1)) - logits[np.arange(359), labels]
        assert row.loss == pytest.approx(losses.mean(), rel=1e-5)
        assert row.accuracy == pytest.approx(np.mean(logits.argmax(axis=1) == labels))


def test_single_row_for_mean_only_or_single_replica() -> None:
    assert [
        row.node for row in evaluate_rows(make_replicas(OBJECTIVE.initial, OBJECTIVE.initial, per_worker=False))
    ] == [MEAN]
    (row,) = evaluate_rows(make_replicas(OBJECTIVE.initial))
    assert (row.node, row.version, row.distance) == ("w1", 7, None)


def test_non_finite_error_names_worker() -> None:
    bad = OBJECTIVE.initial.copy()
    bad[3] = np.nan
    with pytest.raises(NonFiniteError, match="the model of w2"):
        make_replicas(OBJECTIVE.initial, bad)


def test_captures_latest_replicas_of_live_workers() -> None:
    run = dataclasses.replace(
        make_run_spec("adpsgd", 1), failures=(Failure("w0", 30.0),), horizon=Horizon(40.0, 2.0, 0.8)
    )
    latest = LatestReplicas(run)
    assert latest.capture(2.0, 0) is None
    for time, node, version in ((1.0, "w1", 1), (1.5, "w0", 1), (1.9, "w1", 2)):
        latest.add(Snapshot(node, time, version, 0, np.full(3, version, np.float32), replica=True))
    captured = latest.capture(2.0, 64)
    assert captured is not None and (captured.nodes, captured.versions, captured.samples) == (("w0", "w1"), (1, 2), 64)
    assert captured.models.tolist() == [[1, 1, 1], [2, 2, 2]] and not captured.per_worker
    later = latest.capture(30.0, 64)
    assert later is not None and later.nodes == ("w1",)


def test_every_fifth_and_last_evaluation_is_per_worker() -> None:
    horizon = Horizon(time=23.0, evaluate_every=2.0, target=0.8)
    assert list(horizon.iter_eval_times()) == [2.0 * index for index in range(1, 12)]
    assert [time for time in horizon.iter_eval_times() if horizon.evaluates_each_worker(time, 15)] == [10, 20, 22]


@pytest.mark.parametrize("workers", [1, 15, 16, 31, 80, 400, 10_000])
def test_own_models_cost_at_most_three_times_the_ranked_one_before_the_end(workers) -> None:
    horizon = Horizon(time=200.0, evaluate_every=1.0, target=0.8)
    *earlier, last = horizon.iter_eval_times()
    count = sum(horizon.evaluates_each_worker(time, workers) for time in earlier)
    assert count * workers <= 3 * len(earlier)
    assert count >= min(39, 300 // workers)  # at least half of that budget is used
    assert horizon.evaluates_each_worker(last, workers)


def test_last_evaluation_is_at_horizon() -> None:
    """In floating point, 3 * 0.4 > 1.2."""
    assert list(Horizon(1.2, 0.4, 0.8).iter_eval_times()) == [0.4, 0.8, 1.2]


def test_only_identical_models_share_an_evaluation(monkeypatch: pytest.MonkeyPatch) -> None:
    """The models differ in one value, which their hashes omit. It stands in for the loss."""
    evaluated = []

    def evaluate_all(_: Objective, snapshots: list[Snapshot]) -> list[Evaluation]:
        evaluated.extend(snapshots)
        return [Evaluation("", 0, 0, 0, float(item.model[1]), 0) for item in snapshots]

    monkeypatch.setattr("testbed.compute.replicas.evaluate_all", evaluate_all)
    models = np.zeros((3, 10_000), np.float32)
    models[1, 1] = 3
    assert [row.loss for row in evaluate_rows(make_replicas(*models))] == [1, 0, 3, 0]
    assert len(evaluated) == 3
