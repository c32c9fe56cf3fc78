"""Hermes: who has made no progress says nothing."""

from __future__ import annotations

import dataclasses

import numpy as np
import pytest

from algorithms.hermes import Hermes, Hyper
from testbed.engines.sim.trial import Trial
from tests.support.quadratic import WORKLOAD, Quadratic, Reference, models, solve

SPEEDS = (1.0, 1.1, 1.2, 1.3, 9.0)


def test_a_model_is_sent_when_its_loss_is_far_enough_below_the_last_ones() -> None:
    """With so low a rate losses fall evenly: the last of n is sqrt(3 (n - 1) / (n + 1)) deviations below their mean,
    which is 1.22 for three and 1.34 for four.
    """
    problem = Quadratic(4, dataclasses.replace(WORKLOAD, lr=0.001))
    left, _ = solve(Hermes, Hyper(2), problem=problem, speeds=SPEEDS[:4])
    for worker in ("w1", "w4"):
        assert set(steps_until_a_message(left, worker)) == {4 * 2}


@pytest.mark.parametrize("threshold", [-0.99, 100.0])
def test_a_threshold_that_two_losses_meet_lets_every_second_task_be_sent(threshold: float) -> None:
    """The lower of two is one deviation below their mean."""
    left, _ = solve(Hermes, Hyper(5, threshold), workers=1, horizon=3.0)
    assert set(steps_until_a_message(left, "w1")) == {2 * 5}


def test_the_server_weighs_models_by_their_losses() -> None:
    """The first model of the server is the first that comes, and the next one lies between two."""
    left, problem = solve(Hermes, Hyper(1, -0.9), workers=2, speeds=(1.0, 1.5), horizon=3.0)
    start, shown = problem.initial.astype(np.float64), models(left, "server")

    def loss(model: Reference, rank: int) -> float:
        return 0.5 * float(problem.slope(model, rank) @ (model - problem.optimum[rank]))

    pushed = [problem.after(start, rank, 2) for rank in range(2)]
    losses = [loss(problem.after(start, rank, 1), rank) for rank in range(2)]  # before the second step
    np.testing.assert_allclose(shown[1], pushed[0], atol=1e-5)
    np.testing.assert_allclose(shown[2], np.average(pushed, axis=0, weights=1 / np.array(losses)), atol=1e-5)


def test_tasks_of_an_outlier_get_as_short_as_the_others() -> None:
    """Times of 1, 1.1, 1.2, 1.3 and 9 have the quartiles 1.1 and 1.3, and the median 1.2."""
    left, _ = solve(Hermes, Hyper(15, -0.9), workers=5, speeds=SPEEDS, horizon=15.0)
    first, *later = steps_until_a_message(left, "w5")
    assert first == 2 * 15 and set(later) == {2 * 2}  # of 15 * 1.2 / 9 steps


def steps_until_a_message(left: Trial, worker: str) -> list[int]:
    """How many steps a worker has taken since the last answer, for each message that it sent."""
    sent = [row["sent"] for row in left.messages if row["source"] == worker]
    answered = [row["arrived"] for row in left.messages if row["target"] == worker]
    ends = [row["end"] for row in left.spans if (row["node"], row["phase"]) == (worker, "compute")]
    assert len(sent) > 3 and len(sent) - len(answered) in (0, 1)
    return [sum(since < end <= until for end in ends) for since, until in zip([0.0, *answered], sent, strict=False)]
