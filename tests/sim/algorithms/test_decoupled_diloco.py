"""Tests for Decoupled DiLoCo."""

import numpy as np
import pytest

from algorithms.decoupled_diloco import DecoupledDiLoCo, Hyper, radial_mean
from testbed.api import fake_quantise
from testbed.engines.sim.trial import Trial
from testbed.spec.run import Failure
from tests.support.quadratic import get_models, solve

pytestmark = pytest.mark.exhaustive


def get_step_counts(result: Trial) -> list[dict[str, int]]:
    """Return each worker's reported step count, by round."""
    rounds: dict[float, dict[str, int]] = {}
    for row in result.notes:
        rounds.setdefault(row["time"], {})[row["peer"]] = int(row["value"])
    return list(rounds.values())


def test_radial_mean_preserves_norm() -> None:
    east, north = np.array([1, 0], np.float32), np.array([0, 1], np.float32)
    # (4, 1) / 5 has a length of 0.825.
    np.testing.assert_allclose(radial_mean([east, north], [4, 1]), [0.970, 0.243], atol=1e-3)
    assert np.linalg.norm(radial_mean([3 * east, 5 * north], [1, 1])) == pytest.approx(4)
    np.testing.assert_allclose(radial_mean([3 * north, 3 * north, 3 * north], [1, 5, 2]), 3 * north, rtol=1e-6)
    assert radial_mean([0 * east, 0 * east], [1, 1]).tolist() == [0, 0]


@pytest.mark.parametrize(
    ("quorum_time", "expected"),
    [
        (0.3, 0.5 * (2 * 1.0 - 2 * 0.3)),  # half of the slack within two steps
        (0.0001, 1.0),  # capped at one step
        (1.0, 0.0),
        (7.0, 0.0),
    ],
)
def test_grace_period_is_limited_by_slack(quorum_time: float, expected: float) -> None:
    algorithm = DecoupledDiLoCo(Hyper(patience=0.5 if quorum_time > 0.01 else 0.99))
    algorithm.step_time, algorithm.quorum_time = 1.0, 0.0
    assert algorithm.grace(quorum_time) == pytest.approx(expected, abs=0.02)


@pytest.mark.parametrize("speeds", [(1.0, 1.0, 1.0, 1.0), (1.0, 1.2, 1.7, 3.0)])
def test_full_quorum_with_one_fragment_matches_diloco(speeds: tuple[float, ...]) -> None:
    # Steps taken while an update is in flight are overwritten by the global model, which is equivalent to blocking.
    hyper = Hyper(local_steps=8, fragments=1, quorum=4, merge="mean")
    result, problem = solve(DecoupledDiLoCo, hyper, speeds=speeds)
    history, model = get_models(result, "server"), problem.initial.astype(np.float64)
    velocity = np.zeros_like(model)
    for version, steps in enumerate(get_step_counts(result)[:6], 1):
        assert len(steps) == 4
        deltas = [model - problem.run_local_sgd(model, rank, steps[f"w{rank + 1}"]) for rank in range(4)]
        delta = np.average(deltas, axis=0, weights=list(map(steps.__getitem__, ("w1", "w2", "w3", "w4"))))
        velocity = 0.9 * velocity + delta
        model = model - 0.7 * (delta + 0.9 * velocity)
        np.testing.assert_allclose(history[version], model, rtol=1e-4, atol=1e-4)


def test_quantised_updates() -> None:
    # 650 4-bit values take 325 bytes plus a 4-byte scale. Header and metadata take less than another 329.
    hyper = Hyper(local_steps=8, fragments=1, quorum=4, merge="mean", outer_lr=1.0, outer_momentum=0.0, bits=4)
    result, problem = solve(DecoupledDiLoCo, hyper)
    assert {row["bytes"] // 329 for row in result.messages if row["tag"] == "change 0"} == {1}
    (steps,) = set(get_step_counts(result)[0].values())
    deltas = [
        problem.initial - problem.run_local_sgd(problem.initial.astype(np.float64), rank, steps) for rank in range(4)
    ]
    expected = problem.initial - np.mean([fake_quantise(delta.astype(np.float32), 4) for delta in deltas], axis=0)
    np.testing.assert_allclose(get_models(result, "server")[1], expected, rtol=1e-4, atol=1e-5)


def test_tolerates_stragglers_and_failures() -> None:
    baseline, _ = solve(DecoupledDiLoCo, Hyper(local_steps=8, quorum=2), horizon=20.0)
    degraded, _ = solve(
        DecoupledDiLoCo, Hyper(local_steps=8, quorum=2), speeds=(1.0, 1.0, 1.0, 50.0), horizon=20.0,
        failures=(Failure("w3", 5.0),),
    )  # fmt: skip
    assert max(get_models(degraded, "server")) > 0.9 * max(get_models(baseline, "server"))


def test_fragment_schedule() -> None:
    result, problem = solve(DecoupledDiLoCo, Hyper(local_steps=20, under_way=1), horizon=40.0)
    history, biases = get_models(result, "server"), problem.tensors[1]
    for version in (2, 3, 4, 5):
        updated = np.flatnonzero(history[version] != history[version - 1])
        assert (updated.min() >= biases.start) == (version % 2 == 0)  # the weights are larger, so they come first
    assert 40.0 / 0.02 / 20 * 2 * 0.7 < max(history) <= 40.0 / 0.02 / 20 * 2 + 2
