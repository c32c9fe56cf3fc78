"""Tests for per-worker evaluation."""

import numpy as np
import pytest

from testbed.compute.snapshot import Evaluation, Snapshot, evaluate
from testbed.record.evaluations import Evaluations
from testbed.record.tables import MEAN
from testbed.spec.metric import METRICS
from testbed.spec.run import Workload
from testbed.workload.datasets.base import Dataset, DatasetInfo, Modality
from testbed.workload.objective import Objective
from testbed.workload.per_worker_eval import Strata
from tests.support.result_factory import make_run_spec


def fail_on_load() -> Dataset:
    raise AssertionError


TWO_CLASSES = DatasetInfo(Modality.TABLE, (1,), 2, 8, load=fail_on_load, min_class_size=4)


def test_scores_are_weighted_by_local_distribution() -> None:
    """Accuracy is 1.0 on class 0 and 0.25 on class 1."""
    train = np.array([0, 0, 0, 0, 1, 1, 1, 1], np.uint8)
    test = np.array([0, 1, 1, 1, 1, 0], np.uint8)
    data = Dataset(np.zeros((8, 1)), train, np.zeros((6, 1)), test)
    parts = [np.array([0, 1, 2]), np.array([3, 4]), np.array([5, 6, 7])]  # class 0, both classes, class 1
    strata = Strata("iid", TWO_CLASSES, data, parts)
    correct, losses = np.array([1, 1, 0, 0, 0, 1.0]), np.array([0.1, 1, 2, 3, 4, 0.3])
    scores = strata.compute_scores(
        strata.accumulate(losses[:4], correct[:4], 0) + strata.accumulate(losses[4:], correct[4:], 4)
    )
    assert scores.accuracy == pytest.approx(3 / 6) and scores.loss == pytest.approx(10.4 / 6)
    assert [accuracy for _, accuracy in scores.by_worker] == pytest.approx([1.0, 0.625, 0.25])
    assert [loss for loss, _ in scores.by_worker] == pytest.approx([0.2, 1.35, 2.5])
    assert scores.min_accuracy == pytest.approx(0.25)


def test_natural_partition_stratifies_by_group() -> None:
    groups = np.array([0, 0, 1, 1, 2, 2], np.int32)
    labels = np.zeros(6, np.uint8)
    data = Dataset(np.zeros((6, 1)), labels, np.zeros((3, 1)), labels[:3], groups, np.array([0, 1, 1], np.int32))
    parts = [np.array([0, 1, 2, 3]), np.array([4, 5])]  # groups 0 and 1; group 2, which has no test samples
    strata = Strata("natural", TWO_CLASSES, data, parts)
    scores = strata.compute_scores(strata.accumulate(np.zeros(3), np.array([1.0, 0.0, 1.0]), 0))
    # the second worker falls back to the full test set
    assert [accuracy for _, accuracy in scores.by_worker] == pytest.approx([0.75, 2 / 3])


def test_iid_workers_have_similar_scores() -> None:
    objective = Objective(Workload("digits", "softmax", 16, 0.5), 4, seed=1)
    model, _ = objective.train(objective.initial, 0, 0, 40)
    row = next(row for row in evaluate(objective, Snapshot("server", 1.0, 1, 0, model)) if row)
    assert row.accuracy is not None and row.worst is not None
    assert len(row.by_worker) == 4 and row.accuracy - 0.03 < row.worst <= row.accuracy + 0.01


def test_regression_has_no_accuracy() -> None:
    objective = Objective(Workload("linear", "softmax", 16, 0.1), 2, seed=1)
    optimum = np.ones(21, np.float32)
    optimum[20] = 0
    row = next(row for row in evaluate(objective, Snapshot("server", 1.0, 1, 0, optimum)) if row)
    assert row.loss == pytest.approx(0, abs=1e-9) and (row.accuracy, row.worst) == (None, None)


def test_run_score_is_latest_mean_model() -> None:
    """Individual replicas do not affect the score. Perplexity is exp(loss)."""
    run = make_run_spec("adpsgd", 1)
    evaluations = Evaluations(run)
    assert evaluations.score is None
    for node, time, accuracy, distance in (("(mean)", 2.0, 0.5, 1.0), ("w0", 4.0, 0.1, 1.0), ("(mean)", 4.0, 0.7, 1.0)):
        row = Evaluation(node, time, 1, 0, 1.0, accuracy, accuracy, distance, ((1.0, 0.4), (2.0, 0.6)))
        evaluations.add(vars(row).copy())
    assert evaluations.score == 0.7 and len(evaluations.metrics) == 3
    assert [(row["time"], row["worker"], row["accuracy"]) for row in evaluations.by_worker] == [
        (2.0, "w0", 0.4), (2.0, "w1", 0.6), (4.0, "w0", 0.4), (4.0, "w1", 0.6),
    ]  # fmt: skip
    assert {row["node"] for row in evaluations.by_worker} == {MEAN}
    assert METRICS["perplexity"].extract({"loss": 2.0}) == pytest.approx(7.389056)
