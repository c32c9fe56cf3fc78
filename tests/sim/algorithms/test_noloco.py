"""NoLoCo: pairs that follow their mean change, whatever pulls them towards each other."""

from __future__ import annotations

import numpy as np
import pytest

from algorithms.noloco import Hyper, NoLoCo
from testbed.engines.sim.trial import Trial
from tests.support.quadratic import models, solve

CLOSE = {"rtol": 1e-4, "atol": 1e-5}


def pairs(left: Trial, version: int) -> set[tuple[str, str]]:
    return {(row["source"], row["target"]) for row in left.messages if row["version"] == version}


def test_a_full_step_takes_both_to_the_mean_of_their_models() -> None:
    hyper = Hyper(local_steps=3, outer_lr=1.0, outer_momentum=0.0, attraction=1.0)
    left, problem = solve(NoLoCo, hyper)
    shown = {worker: models(left, worker) for worker in ("w1", "w2", "w3", "w4")}
    for version in (2, 5):
        assert len(pairs(left, version)) == 4
        for one, other in pairs(left, version):
            trained = [
                problem.after(shown[worker][version - 1].astype(np.float64), int(worker[1]) - 1, 3)
                for worker in (one, other)
            ]
            np.testing.assert_allclose(shown[one][version], np.mean(trained, axis=0), **CLOSE)


@pytest.mark.parametrize("attraction", [0.0, 0.7])
def test_the_mean_of_a_pair_moves_along_its_mean_change_with_momentum(attraction: float) -> None:
    left, problem = solve(NoLoCo, Hyper(local_steps=3, attraction=attraction))
    shown = {worker: {0: problem.initial, **models(left, worker)} for worker in ("w1", "w2", "w3", "w4")}
    for version in (2, 3, 6):
        for pair in pairs(left, version):
            before, now, after = (
                np.mean([shown[worker][version + shift].astype(np.float64) for worker in pair], axis=0)
                for shift in (-2, -1, 0)
            )
            change = np.mean(
                [problem.after(begun := shown[worker][version - 1].astype(np.float64), int(worker[1]) - 1, 3) - begun
                 for worker in pair], axis=0,
            )  # fmt: skip
            np.testing.assert_allclose(after, now + 0.5 * (now - before) + 0.7 * change, **CLOSE)


def test_with_an_odd_number_one_is_on_its_own() -> None:
    left, _ = solve(NoLoCo, Hyper(local_steps=3), workers=5)
    paired = [{source for source, _ in pairs(left, version)} for version in range(1, 40)]
    assert {len(workers) for workers in paired} == {4}
    assert set.intersection(*paired) == set()  # each of them in turn
