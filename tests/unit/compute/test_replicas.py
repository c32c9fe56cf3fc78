"""Models that workers keep for themselves, evaluated together."""

from __future__ import annotations

import dataclasses

import numpy as np
import pytest

from testbed.compute.replicas import LatestReplicas, Replicas, evaluate_together
from testbed.compute.snapshot import Evaluation, Snapshot
from testbed.record.tables import MEAN
from testbed.spec.horizon import Horizon
from testbed.spec.run import Failure, Workload
from testbed.workload.objective import NotFinite, Objective
from tests.support.result_factory import run_spec

OBJECTIVE = Objective(Workload("digits", "softmax", 16, 0.1), 2, 1)


def replicas(*models: np.ndarray, each: bool = True) -> Replicas:
    names, versions = tuple(f"w{i + 1}" for i in range(len(models))), tuple(range(7, 7 + len(models)))
    return Replicas(12.0, 640, names, versions, np.stack(models), each)


def rows(shown: Replicas) -> list[Evaluation]:
    return [row for row in evaluate_together(OBJECTIVE, shown) if row is not None]


def test_the_mean_is_evaluated_and_each_by_itself_with_its_distance() -> None:
    """Two models at 3 and 5 on each of 650 axes, apart from the initial one: 1 from the mean, so sqrt(650)."""
    base, one = OBJECTIVE.initial, np.ones(650, np.float32)
    mean, first, second = rows(replicas(base + 3 * one, base - 5 * one + 4 * one))
    assert [row.node for row in (mean, first, second)] == [MEAN, "w1", "w2"]
    assert [row.version for row in (mean, first, second)] == [8, 7, 8]
    apart = 2 * 650**0.5  # from 3 and -1 to 1
    assert [row.distance for row in (mean, first, second)] == pytest.approx([apart] * 3, rel=1e-5)
    for row, model in ((mean, base + one), (first, base + 3 * one)):
        expected = OBJECTIVE.evaluate(model, 0, 359)
        assert row.loss == pytest.approx(expected.losses.sum() / 359, rel=1e-5)
        assert row.accuracy == pytest.approx(expected.hits.sum() / 359)
    assert {row.time for row in (mean, first, second)} == {12.0}


def test_only_the_mean_where_nobody_asks_for_each_and_one_alone_has_no_mean() -> None:
    assert [row.node for row in rows(replicas(OBJECTIVE.initial, OBJECTIVE.initial, each=False))] == [MEAN]
    (row,) = rows(replicas(OBJECTIVE.initial))
    assert (row.node, row.version, row.distance) == ("w1", 7, None)


def test_a_model_that_is_not_finite_is_named() -> None:
    bad = OBJECTIVE.initial.copy()
    bad[3] = np.nan
    with pytest.raises(NotFinite, match="the model of w2"):
        replicas(OBJECTIVE.initial, bad)


def test_the_newest_of_everybody_counts_until_they_die() -> None:
    run = dataclasses.replace(run_spec("adpsgd", 1), failures=(Failure("w0", 30.0),), horizon=Horizon(40.0, 2.0, 0.8))
    latest = LatestReplicas(run)
    assert latest.at(2.0, 0) is None
    for time, node, version in ((1.0, "w1", 1), (1.5, "w0", 1), (1.9, "w1", 2)):
        latest.add(Snapshot(node, time, version, 0, np.full(3, version, np.float32), replica=True))
    found = latest.at(2.0, 64)
    assert found is not None and (found.nodes, found.versions, found.samples) == (("w0", "w1"), (1, 2), 64)
    assert found.models.tolist() == [[1, 1, 1], [2, 2, 2]] and not found.each
    later = latest.at(30.0, 64)
    assert later is not None and later.nodes == ("w1",)


def test_each_fifth_instant_and_the_last_one_are_close_looks() -> None:
    horizon = Horizon(time=23.0, evaluate_every=2.0, target=0.8)
    assert list(horizon.instants()) == [2.0 * number for number in range(1, 12)]
    assert [time for time in horizon.instants() if horizon.evaluates_each_worker(time)] == [10.0, 20.0, 22.0]


def test_the_last_instant_is_the_end() -> None:
    """As floats, three times 0.4 is more than 1.2."""
    assert list(Horizon(1.2, 0.4, 0.8).instants()) == [0.4, 0.8, 1.2]
