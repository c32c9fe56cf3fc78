"""Groups in turn and fair ASGD: who is heard when, and how often."""

from __future__ import annotations

import numpy as np
import pytest

from algorithms.fair_asgd import FairASGD
from algorithms.groups_in_turn import GroupsInTurn, Hyper
from tests.sim.peers import Pushed
from tests.support.quadratic import WORKLOAD, models, notes, solve

SPEEDS = (1.0, 1.3, 1.7, 2.1, 4.1)


@pytest.mark.parametrize(("groups", "number"), [(None, 5), (1, 1), (2, 2), (9, 5)])
def test_workers_are_heard_in_turn_and_every_gradient_is_as_old(groups: int | None, number: int) -> None:
    left, _ = solve(GroupsInTurn, Hyper(groups), workers=5, speeds=SPEEDS)
    heard = [row["peer"] for row in left.notes if row["name"] == "staleness"]
    assert len(heard) > 50 and heard == (["w1", "w2", "w3", "w4", "w5"] * len(heard))[: len(heard)]
    assert set(notes(left, "staleness")[5:]) == {number - 1}


def test_a_group_counts_as_much_as_it_has_workers() -> None:
    """All gradients are the same everywhere, so a model tells how many of each worker it holds."""
    same = Pushed(5, strength=0.1)
    left, _ = solve(GroupsInTurn, Hyper(2), workers=5, problem=same, speeds=SPEEDS)
    shown = models(left, "server")
    assert len(shown) > 10
    for version, model in shown.items():
        first, second = (version + 1) // 2, version // 2
        moved = (same.initial - model) / (WORKLOAD.lr / 5)
        np.testing.assert_allclose(moved, [first, first, first, second, second] @ same.direction, atol=1e-2)


def test_no_worker_contributes_more_often_than_another_by_more_than_one() -> None:
    same = Pushed(5, strength=0.1)
    left, _ = solve(FairASGD, workers=5, problem=same, speeds=SPEEDS)
    shown = models(left, "server")
    assert len(shown) > 50 and {version % 5 for version in shown} == {0, 1, 2, 3, 4}
    for version, model in shown.items():
        held = np.linalg.lstsq(same.direction.T, (same.initial - model) / (WORKLOAD.lr / 5), rcond=None)[0]
        each, more = divmod(version, 5)
        np.testing.assert_allclose(sorted(held, reverse=True), [each + 1] * more + [each] * (5 - more), atol=1e-2)
