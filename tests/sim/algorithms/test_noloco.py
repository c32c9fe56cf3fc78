"""Tests for NoLoCo."""

import numpy as np
import pytest

from algorithms.noloco import Hyper, NoLoCo
from testbed.engines.sim.trial import Trial
from tests.support.quadratic import get_models, solve

TOLERANCE = {"rtol": 1e-4, "atol": 1e-5}


def get_pairs(result: Trial, version: int) -> set[tuple[str, str]]:
    return {(row["source"], row["target"]) for row in result.messages if row["version"] == version}


def test_reduces_to_pairwise_averaging() -> None:
    hyper = Hyper(local_steps=3, outer_lr=1.0, outer_momentum=0.0, attraction=1.0)
    result, problem = solve(NoLoCo, hyper)
    history = {worker: get_models(result, worker) for worker in ("w1", "w2", "w3", "w4")}
    for version in (2, 5):
        assert len(get_pairs(result, version)) == 4
        for source, target in get_pairs(result, version):
            trained = [
                problem.run_local_sgd(history[worker][version - 1].astype(np.float64), int(worker[1]) - 1, 3)
                for worker in (source, target)
            ]
            np.testing.assert_allclose(history[source][version], np.mean(trained, axis=0), **TOLERANCE)


@pytest.mark.parametrize("attraction", [0.0, 0.7])
def test_pair_mean_is_independent_of_attraction(attraction: float) -> None:
    result, problem = solve(NoLoCo, Hyper(local_steps=3, attraction=attraction))
    history = {worker: {0: problem.initial, **get_models(result, worker)} for worker in ("w1", "w2", "w3", "w4")}
    for version in (2, 3, 6):
        for pair in get_pairs(result, version):
            before, now, after = (
                np.mean([history[worker][version + shift].astype(np.float64) for worker in pair], axis=0)
                for shift in (-2, -1, 0)
            )
            delta = np.mean(
                [problem.run_local_sgd(base := history[worker][version - 1].astype(np.float64), int(worker[1]) - 1, 3)
                 - base for worker in pair], axis=0,
            )  # fmt: skip
            np.testing.assert_allclose(after, now + 0.5 * (now - before) + 0.7 * delta, **TOLERANCE)


def test_odd_worker_count_leaves_one_unpaired() -> None:
    result, _ = solve(NoLoCo, Hyper(local_steps=3), workers=5)
    paired = [{source for source, _ in get_pairs(result, version)} for version in range(1, 40)]
    assert {len(workers) for workers in paired} == {4}
    assert set.intersection(*paired) == set()  # every worker is unpaired at some point
