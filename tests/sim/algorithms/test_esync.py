"""ESync: how many local steps fit until the slowest worker is ready, and how long anybody waits."""

from __future__ import annotations

import numpy as np
import pytest

from algorithms.esync import ESync, Hyper
from testbed.engines.sim.trial import Trial
from testbed.network.model import Channel
from testbed.network.presets import star
from tests.support.quadratic import models, notes, solve

NEAR = star([(Channel(None, 1e-6), Channel(None, 1e-6))] * 4)
"""A network that takes next to no time."""


def steps_of(left: Trial) -> list[list[int]]:
    taken = [[int(n) for n in notes(left, "steps", f"w{rank + 1}")] for rank in range(4)]
    return [list(round) for round in zip(*taken, strict=False)]


@pytest.mark.parametrize("query", ["waiting", "pipelined"])
def test_as_many_steps_as_fit_into_that_of_the_slowest(query: str) -> None:
    """Steps of 2.01, 1, 0.5 and 0.25 s: 1, 2, 4 and 8 of them."""
    hyper = Hyper(query=query)  # type: ignore[arg-type]
    left, _ = solve(ESync, hyper, speeds=(8.04, 4.0, 2.0, 1.0), step=0.25, network=NEAR, horizon=60.0)
    rounds = steps_of(left)
    assert len(rounds) > 20 and all(round == [1, 2, 4, 8] for round in rounds[3:])


def test_what_is_pushed_are_the_steps_that_were_done_and_everybody_goes_on_from_their_mean() -> None:
    """A pipelined worker gives up the step that it is at, and nothing else."""
    far = star([(Channel(None, 0.03), Channel(None, 0.03))] * 4)
    hyper = Hyper(query="pipelined")
    left, problem = solve(ESync, hyper, speeds=(8.04, 4.0, 2.0, 1.0), step=0.25, network=far, horizon=60.0)
    shown, rounds = models(left, "server"), steps_of(left)
    assert len(rounds) > 20
    for version, steps in enumerate(rounds[:20]):
        base = (shown[version] if version else problem.initial).astype(np.float64)
        mean = np.mean([problem.after(base, rank, n) for rank, n in enumerate(steps)], axis=0)
        np.testing.assert_allclose(shown[version + 1], mean, rtol=0, atol=1e-5)


def test_a_question_whose_answer_comes_with_the_end_of_a_step_upsets_nothing() -> None:
    """Round trips as long as steps, to the last bit: every round takes as many steps as the one before it."""
    tied = star([(Channel(None, 0.125), Channel(None, 0.125))] * 4)
    left, _ = solve(ESync, Hyper(query="pipelined"), step=0.25, network=tied, horizon=60.0)
    # What was left over of a round must not be taken for the end of a step of the next one.
    assert len(steps_of(left)) > 50 and len({tuple(round) for round in steps_of(left)}) == 1


def test_a_worker_with_slack_leaves_out_a_step_that_would_just_fit() -> None:
    """Steps of 1.03 s and 0.25 s: the fourth ends 0.03 s before the slowest worker is done."""
    steps = {}
    for slack in (0.0, 0.1):
        left, _ = solve(ESync, Hyper(slack=slack), speeds=(4.12, 1.0, 1.0, 1.0), step=0.25, network=NEAR, horizon=30.0)
        steps[slack] = {tuple(round) for round in steps_of(left)[3:]}
    assert steps == {0.0: {(1, 4, 4, 4)}, 0.1: {(1, 3, 3, 3)}}


def test_equal_speeds_take_one_step_each() -> None:
    left, _ = solve(ESync, network=NEAR, horizon=10.0)
    assert {tuple(round) for round in steps_of(left)[2:]} == {(1, 1, 1, 1)}


@pytest.mark.parametrize(("query", "delay"), [("waiting", 1e-6), ("waiting", 0.02), ("pipelined", 0.02)])
def test_nobody_waits_longer_than_a_step_and_the_way_of_a_question(query: str, delay: float) -> None:
    network = star([(Channel(None, delay), Channel(None, delay))] * 4)
    left, _ = solve(ESync, Hyper(query=query), speeds=(8.04, 4.0, 2.0, 1.0), step=0.25, network=network, horizon=90.0)  # type: ignore[arg-type]
    for version in range(5, 20):
        pushed = {
            row["source"]: row["arrived"]
            for row in left.messages
            if (row["tag"], row["version"]) == ("change", version)
        }
        for rank, seconds in enumerate((2.01, 1.0, 0.5, 0.25)):
            assert max(pushed.values()) - pushed[f"w{rank + 1}"] < seconds + 4 * delay + 1e-3


def test_the_mean_of_changes_is_applied_and_everybody_goes_on_from_it() -> None:
    left, problem = solve(
        ESync, Hyper(server_lr=0.5), speeds=(8.04, 4.0, 2.0, 1.0), step=0.25, network=NEAR, horizon=60.0
    )
    shown, rounds = models(left, "server"), steps_of(left)
    for version in range(1, 15):
        base = shown[version].astype(np.float64)
        changes = [problem.after(base, rank, n) - base for rank, n in enumerate(rounds[version])]
        np.testing.assert_allclose(shown[version + 1], base + 0.5 * np.mean(changes, axis=0), rtol=0, atol=1e-5)


def test_everybody_takes_a_step_in_every_round() -> None:
    for query in ("waiting", "pipelined"):
        left, _ = solve(ESync, Hyper(query=query), speeds=(1.0, 1.7, 3.1, 9.3), horizon=20.0)  # type: ignore[arg-type]
        assert min(map(min, steps_of(left))) >= 1
        assert all(round[3] == 1 for round in steps_of(left)[3:])  # and the slowest no more than one
