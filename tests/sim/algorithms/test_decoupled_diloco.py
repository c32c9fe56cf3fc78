"""Decoupled DiLoCo: its mean, its patience, and DiLoCo where all are waited for."""

from __future__ import annotations

import numpy as np
import pytest

from algorithms.decoupled_diloco import DecoupledDiLoCo, Hyper, radial_mean
from testbed.api import rounded
from testbed.engines.sim.trial import Trial
from testbed.spec.run import Failure
from tests.support.quadratic import models, solve


def answered(left: Trial) -> list[dict[str, int]]:
    """The steps in every worker's answer, by round."""
    rounds: dict[float, dict[str, int]] = {}
    for row in left.notes:
        rounds.setdefault(row["time"], {})[row["peer"]] = int(row["value"])
    return list(rounds.values())


def test_a_mean_of_directions_is_as_long_as_the_changes() -> None:
    east, north = np.array([1, 0], np.float32), np.array([0, 1], np.float32)
    # (4, 1) / 5 has a length of 0.825.
    np.testing.assert_allclose(radial_mean([east, north], [4, 1]), [0.970, 0.243], atol=1e-3)
    assert np.linalg.norm(radial_mean([3 * east, 5 * north], [1, 1])) == pytest.approx(4)
    np.testing.assert_allclose(radial_mean([3 * north, 3 * north, 3 * north], [1, 5, 2]), 3 * north, rtol=1e-6)
    assert radial_mean([0 * east, 0 * east], [1, 1]).tolist() == [0, 0]


@pytest.mark.parametrize(
    ("waited", "expected"),
    [
        (0.3, 0.5 * (2 * 1.0 - 2 * 0.3)),  # half of what is left of two steps
        (0.0001, 1.0),  # a step at most
        (1.0, 0.0),
        (7.0, 0.0),
    ],
)
def test_the_server_waits_longer_only_while_there_is_time(waited: float, expected: float) -> None:
    algorithm = DecoupledDiLoCo(Hyper(patience=0.5 if waited > 0.01 else 0.99))
    algorithm.step, algorithm.quorum = 1.0, 0.0
    assert algorithm.grace(waited) == pytest.approx(expected, abs=0.02)


@pytest.mark.parametrize("speeds", [(1.0, 1.0, 1.0, 1.0), (1.0, 1.2, 1.7, 3.0)])
def test_with_everybody_and_a_single_fragment_it_is_diloco(speeds: tuple[float, ...]) -> None:
    # What workers compute while their answers are under way is replaced by the server's model, as if they had waited.
    hyper = Hyper(local_steps=8, fragments=1, quorum=4, merge="mean")
    left, problem = solve(DecoupledDiLoCo, hyper, speeds=speeds)
    shown, model = models(left, "server"), problem.initial.astype(np.float64)
    velocity = np.zeros_like(model)
    for version, steps in enumerate(answered(left)[:6], 1):
        assert len(steps) == 4
        changes = [model - problem.after(model, rank, steps[f"w{rank + 1}"]) for rank in range(4)]
        change = np.average(changes, axis=0, weights=list(map(steps.__getitem__, ("w1", "w2", "w3", "w4"))))
        velocity = 0.9 * velocity + change
        model = model - 0.7 * (change + 0.9 * velocity)
        np.testing.assert_allclose(shown[version], model, rtol=1e-4, atol=1e-4)


def test_answers_of_a_few_bits_are_read_as_they_were_rounded() -> None:
    # 650 numbers of 4 bits are 325 bytes, and the scale of a block 4. The head and what else a worker tells are less.
    hyper = Hyper(local_steps=8, fragments=1, quorum=4, merge="mean", outer_lr=1.0, outer_momentum=0.0, bits=4)
    left, problem = solve(DecoupledDiLoCo, hyper)
    assert {row["bytes"] // 329 for row in left.messages if row["tag"] == "change 0"} == {1}
    (steps,) = set(answered(left)[0].values())
    changes = [problem.initial - problem.after(problem.initial.astype(np.float64), rank, steps) for rank in range(4)]
    expected = problem.initial - np.mean([rounded(change.astype(np.float32), 4) for change in changes], axis=0)
    np.testing.assert_allclose(models(left, "server")[1], expected, rtol=1e-4, atol=1e-5)


def test_a_dead_or_slow_worker_delays_nobody() -> None:
    calm, _ = solve(DecoupledDiLoCo, Hyper(local_steps=8, quorum=2), horizon=20.0)
    hard, _ = solve(
        DecoupledDiLoCo, Hyper(local_steps=8, quorum=2), speeds=(1.0, 1.0, 1.0, 50.0), horizon=20.0,
        failures=(Failure("w3", 5.0),),
    )  # fmt: skip
    assert max(models(hard, "server")) > 0.9 * max(models(calm, "server"))


def test_every_fragment_has_its_turn_once_in_so_many_steps() -> None:
    left, problem = solve(DecoupledDiLoCo, Hyper(local_steps=20, under_way=1), horizon=40.0)
    shown, biases = models(left, "server"), problem.tensors[1]
    for version in (2, 3, 4, 5):
        moved = np.flatnonzero(shown[version] != shown[version - 1])
        assert (moved.min() >= biases.start) == (version % 2 == 0)  # the weights are larger, so they come first
    assert 40.0 / 0.02 / 20 * 2 * 0.7 < max(shown) <= 40.0 / 0.02 / 20 * 2 + 2
