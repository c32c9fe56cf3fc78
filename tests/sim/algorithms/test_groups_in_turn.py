"""Tests for round-robin group synchronisation."""

import numpy as np
import pytest

from algorithms.groups_in_turn import GroupsInTurn, Hyper
from tests.support.gossip import ConstantGradient
from tests.support.quadratic import WORKLOAD, get_models, get_notes, solve

SPEEDS = (1.0, 1.3, 1.7, 2.1, 4.1)


@pytest.mark.parametrize(("groups", "num_groups"), [(None, 5), (1, 1), (2, 2), (9, 5)])
def test_round_robin_order_and_constant_staleness(groups: int | None, num_groups: int) -> None:
    result, _ = solve(GroupsInTurn, Hyper(groups), workers=5, speeds=SPEEDS)
    senders = [row["peer"] for row in result.notes if row["name"] == "staleness"]
    assert len(senders) > 50 and senders == (["w1", "w2", "w3", "w4", "w5"] * len(senders))[: len(senders)]
    assert set(get_notes(result, "staleness")[5:]) == {num_groups - 1}


def test_update_is_weighted_by_group_size() -> None:
    """With constant gradients, per-worker update counts can be recovered from the model."""
    problem = ConstantGradient(5, strength=0.1)
    result, _ = solve(GroupsInTurn, Hyper(2), workers=5, problem=problem, speeds=SPEEDS)
    history = get_models(result, "server")
    assert len(history) > 10
    for version, model in history.items():
        first, second = (version + 1) // 2, version // 2
        displacement = (problem.initial - model) / (WORKLOAD.lr / 5)
        np.testing.assert_allclose(displacement, [first, first, first, second, second] @ problem.direction, atol=1e-2)
