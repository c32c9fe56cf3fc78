"""Prague: groups keep the sum, come in one order everywhere, and leave slow workers out."""

from __future__ import annotations

from itertools import pairwise

import numpy as np
import pytest

from algorithms.prague import Hyper, Prague
from testbed.api import Node
from testbed.engines.sim.trial import Trial
from testbed.network.model import Channel
from testbed.network.presets import two_racks
from testbed.spec.run import Jitter
from tests.sim.peers import Pushed, apart, start
from tests.support.quadratic import models, notes, solve

RACKS = two_racks(6, Channel(1e9, 1e-4), (Channel(50e6, 0.01), Channel(50e6, 0.01)))
GENERATORS = [Hyper(), Hyper(generator="random"), Hyper(size=2), Hyper(size=5)]


def groups(left: Trial) -> dict[str, list[int]]:
    """The numbers of a worker's groups in the order in which it was told of them."""
    told = sorted((row for row in left.messages if row["tag"] == "group"), key=lambda row: row["arrived"])
    return {
        worker: [row["version"] for row in told if row["target"] == worker] for worker in {r["target"] for r in told}
    }


@pytest.mark.parametrize("hyper", GENERATORS)
def test_every_average_is_that_of_its_members(hyper: Hyper) -> None:
    given: dict[str, list[np.ndarray]] = {}
    taken: dict[str, list[np.ndarray]] = {}

    class Watched(Prague):
        async def worker(self, node: Node) -> None:
            all_reduce = node.all_reduce

            async def watched(group: list[str], tag: str, vector: np.ndarray) -> np.ndarray:
                given.setdefault(tag, []).append(vector.copy())
                total = await all_reduce(group, tag, vector)
                taken.setdefault(tag, []).append(total / len(group))
                return total

            node.all_reduce = watched  # type: ignore[method-assign, assignment]
            await super().worker(node)

    solve(Watched, hyper, workers=6, speeds=(1, 1, 1, 2, 3, 5), horizon=8.0, network=RACKS)
    whole = [tag for tag in taken if len(taken[tag]) == len(given[tag]) > 1]
    assert len(whole) > 20
    for tag in whole:
        assert len({one.tobytes() for one in taken[tag]}) == 1
        np.testing.assert_allclose(taken[tag][0], np.mean(given[tag], axis=0), rtol=0, atol=1e-5)


@pytest.mark.parametrize("hyper", GENERATORS)
def test_every_worker_takes_its_groups_in_one_order(hyper: Hyper) -> None:
    left, _ = solve(Prague, hyper, workers=6, speeds=(1, 1, 1, 2, 3, 5), horizon=8.0, network=RACKS)
    for worker, numbers in groups(left).items():
        assert all(one < other for one, other in pairwise(numbers)), worker


def test_members_of_a_group_leave_it_with_the_same_model() -> None:
    """Steps take long beside messages, so all are idle again before the first one asks."""
    left, _ = solve(Prague, Hyper(size=6), workers=6, speeds=(1, 1, 1, 2, 3, 5), step=0.2, horizon=40.0)
    shown = [models(left, f"w{rank + 1}") for rank in range(6)]
    for version in range(1, 20):
        assert len({one[version].tobytes() for one in shown}) == 1


def test_groups_of_one_change_nothing() -> None:
    left, problem = solve(Prague, Hyper(size=1), workers=3)
    for rank in range(3):
        expected = problem.after(problem.initial.astype(np.float64), rank, 20)
        np.testing.assert_allclose(models(left, f"w{rank + 1}")[20], expected, rtol=0, atol=1e-5)


def test_without_gradients_all_meet_at_the_mean_of_the_start() -> None:
    problem = Pushed(6, strength=0.0)
    left, _ = solve(apart(Prague, 10**9), Hyper(size=2), workers=6, problem=problem, horizon=15.0)
    mean = np.mean([start(problem.initial, rank) for rank in range(6)], axis=0)
    for rank in range(6):
        shown = models(left, f"w{rank + 1}")
        np.testing.assert_allclose(shown[max(shown)], mean, rtol=0, atol=1e-3)


@pytest.mark.parametrize(("slowdown", "lag"), [(10.0, 4), (5.0, 2)])
def test_a_slow_worker_is_left_out_of_most_groups_and_does_not_hold_up_the_rest(slowdown: float, lag: int) -> None:
    speeds = (1.0,) * 7 + (slowdown,)
    smart, _ = solve(Prague, Hyper(lag=lag), workers=8, speeds=speeds, step=0.2, horizon=40.0)
    random, _ = solve(Prague, Hyper(generator="random"), workers=8, speeds=speeds, step=0.2, horizon=40.0)
    steps = {name: len(notes(left, "group", "w1")) for name, left in (("smart", smart), ("random", random))}
    assert steps["smart"] > 2 * steps["random"]
    equal, _ = solve(Prague, Hyper(lag=lag), workers=8, step=0.2, horizon=40.0)
    assert steps["smart"] > 0.7 * len(notes(equal, "group", "w1"))


@pytest.mark.parametrize("seed", [1, 6])
def test_who_has_waited_for_the_slow_worker_is_not_taken_for_one(seed: int) -> None:
    """Seven equal workers take equally many steps, also those in the slow one's rack."""
    racks = two_racks(8, Channel(1e9, 1e-4), (Channel(50e6, 0.01), Channel(50e6, 0.01)))
    left, _ = solve(
        Prague, workers=8, speeds=(1.0,) * 7 + (10.0,), step=0.2, horizon=50.0, network=racks, seed=seed,
        jitter=Jitter("lognormal", 0.1),
    )  # fmt: skip
    steps = [len(notes(left, "group", f"w{rank + 1}")) for rank in range(8)]
    assert min(steps[:7]) > 0.9 * max(steps) and steps[7] <= 50 / (0.2 * 10)


def test_divisions_are_of_idle_workers_first_across_sites_then_within() -> None:
    scheduled: list[list[str]] = []

    class Watched(Prague):
        def append(self, group: list[str]) -> None:
            scheduled.append(group)
            super().append(group)

    solve(Watched, workers=6, horizon=0.5, network=RACKS)
    racks = [{"w1", "w2", "w3"}, {"w4", "w5", "w6"}]
    inter, first, second, *within = scheduled[:5]
    assert len(inter) == 2 and all(len(rack & set(inter)) == 1 for rack in racks)  # a head of each
    assert sorted([*inter, *first, *second]) == [f"w{n}" for n in range(1, 7)]  # the rest among themselves
    assert any(set(first) < rack for rack in racks) and any(set(second) < rack for rack in racks)
    assert list(map(set, within)) == racks
