"""ASGD, SSP and FedAsync: staleness, bounds and weights, from the papers' rules."""

from __future__ import annotations

import dataclasses
import itertools
from typing import Any

import numpy as np
import pytest

from algorithms.asgd import ASGD
from algorithms.asgd import Hyper as ASGDHyper
from algorithms.fedasync import FedAsync
from algorithms.fedasync import Hyper as FedAsyncHyper
from algorithms.ssp import SSP
from algorithms.ssp import Hyper as SSPHyper
from testbed.api import Gradient, Node, Vector
from testbed.network.model import Channel
from testbed.network.presets import star
from tests.sim.peers import Pushed
from tests.support.quadratic import WORKLOAD, Quadratic, models, notes, solve

UNEQUAL = (1.0, 1.3, 1.7, 4.1)


def test_asgd_makes_an_update_of_every_push() -> None:
    left, _ = solve(ASGD, speeds=UNEQUAL, horizon=20.0)
    pushes = [row for row in left.messages if row["tag"] == "gradient"]
    assert len(notes(left, "staleness")) == len(pushes) == max(models(left, "server"))


@pytest.mark.parametrize("workers", [1, 2, 4, 8])
def test_asgd_staleness_is_that_of_all_others_where_speeds_are_equal(workers: int) -> None:
    # A little jitter of speeds, so that pushes do not come at one moment.
    speeds = tuple(1 + 0.001 * rank for rank in range(workers))
    left, _ = solve(ASGD, workers=workers, speeds=speeds, horizon=20.0)
    stale = notes(left, "staleness")[workers:]
    assert np.mean(stale) == pytest.approx(workers - 1, abs=0.01)
    assert set(stale) <= {workers - 2.0, workers - 1.0, workers + 0.0}  # one may overtake another now and then


@pytest.mark.parametrize(("step", "share"), [("shared", 0.5), ("whole", 1.0)])
def test_an_asgd_gradient_counts_a_share_or_in_full(step: str, share: float) -> None:
    left, problem = solve(ASGD, ASGDHyper(step=step), workers=2, speeds=(1.0, 2.5), step=0.2)  # type: ignore[arg-type]
    shown, start = models(left, "server"), problem.initial.astype(np.float64)
    first = start - share * 0.1 * problem.slope(start, 0)
    np.testing.assert_allclose(shown[1], first, rtol=0, atol=1e-6)
    second = first - share * 0.1 * problem.slope(first, 0)  # w1 again, before w2 is done with its first step
    np.testing.assert_allclose(shown[2], second, rtol=0, atol=1e-6)
    third = second - share * 0.1 * problem.slope(start, 1)  # w2's gradient is two versions old
    np.testing.assert_allclose(shown[3], third, rtol=0, atol=1e-6)


@pytest.mark.parametrize("bound", [0, 1, 3, 10])
def test_ssp_keeps_workers_within_the_bound(bound: int) -> None:
    left, _ = solve(SSP, SSPHyper(bound=bound), speeds=UNEQUAL, horizon=30.0)
    # A worker may begin a clock while it is `bound` ahead, and is one further when that is done.
    assert max(notes(left, "gap")) == bound + 1


def test_ssp_reads_all_that_is_older_than_the_bound_and_its_own() -> None:
    left, _ = solve(SSP, SSPHyper(bound=2, cache=False), speeds=UNEQUAL, horizon=20.0)
    pushed = dict.fromkeys(("w1", "w2", "w3", "w4"), 0)
    when = {"gradient": "arrived", "model": "sent"}
    for row in sorted(left.messages, key=lambda row: (row[when[row["tag"]]], row["tag"])):  # "gradient" < "model"
        if row["tag"] == "gradient":
            pushed[row["source"]] += 1
        else:
            assert min(pushed.values()) >= pushed[row["target"]] - 2
            assert row["version"] == sum(pushed.values())  # everything that has come, its own with it


def test_ssp_without_a_slow_worker_is_asgd() -> None:
    """With a bound that nobody reaches."""
    speeds = (1.0, 1.01, 1.02, 1.03)
    ssp, _ = solve(SSP, SSPHyper(bound=1000, cache=False), speeds=speeds)
    asgd, _ = solve(ASGD, speeds=speeds)
    mine, other = models(ssp, "server"), models(asgd, "server")
    assert mine.keys() == other.keys()
    assert all(mine[version].tobytes() == other[version].tobytes() for version in mine)


def test_an_ssp_worker_computes_on_while_its_updates_travel() -> None:
    """Steps of 20 ms and round trips of 60 ms: eight clocks ahead are enough never to wait, none is not."""
    far = Channel(20e6, 0.03)
    busy = {}
    for bound, cache in ((8, True), (8, False), (0, True)):
        left, _ = solve(SSP, SSPHyper(bound=bound, cache=cache), network=star([(far, far)] * 4), horizon=20.0)
        spans = [span["end"] - span["start"] for span in left.spans if span["phase"] == "compute"]
        busy[bound, cache] = sum(spans) / (4 * 20.0)
    assert busy[8, True] > 0.99
    assert busy[8, False] < 0.02 / 0.08 and busy[0, True] < 0.02 / 0.08


def test_an_ssp_read_holds_the_workers_own_updates_and_all_that_are_old_enough() -> None:
    """Gradients that are the same everywhere: a model tells how many updates of each worker it holds."""
    bound, problem, read = 2, Pushed(3), dict[str, list[np.ndarray]]()

    class Watched(SSP):
        async def worker(self, node: Node) -> None:
            gradient = node.gradient

            async def watched(model: Vector, **settings: Any) -> Gradient:
                read.setdefault(node.name, []).append(model.copy())
                return await gradient(model, **settings)

            node.gradient = watched  # type: ignore[method-assign]
            await super().worker(node)

    solve(Watched, SSPHyper(bound=bound), workers=3, speeds=(1.0, 1.7, 4.1), problem=problem, horizon=10.0)
    for rank in range(3):
        for clock, model in enumerate(read[f"w{rank + 1}"]):
            moved = (problem.initial - model) / (problem.workload.lr / 3)
            held = np.linalg.lstsq(problem.direction.T, moved, rcond=None)[0]
            np.testing.assert_allclose(held, np.round(held), atol=1e-2)
            assert round(held[rank]) == clock
            assert min(held) > clock - bound - 1e-2


def test_every_fedasync_update_is_a_version_and_none_comes_from_the_future() -> None:
    left, _ = solve(FedAsync, FedAsyncHyper(local_steps=3), speeds=UNEQUAL, horizon=20.0)
    trained = [row for row in left.messages if row["tag"] == "trained"]
    assert sorted(models(left, "server")) == list(range(len(trained) + 1))
    assert len(notes(left, "staleness")) == len(trained) and min(notes(left, "staleness")) >= 0


def test_proximal_steps_have_the_workloads_momentum() -> None:
    problem = Quadratic(1, dataclasses.replace(WORKLOAD, momentum=0.5))
    left, _ = solve(FedAsync, FedAsyncHyper(local_steps=2, alpha=1.0, proximal=0.3), workers=1, problem=problem)
    start = problem.initial.astype(np.float64)
    velocity = problem.slope(start, 0)
    first = start - 0.1 * velocity
    velocity = 0.5 * velocity + problem.slope(first, 0) + 0.3 * (first - start)
    np.testing.assert_allclose(models(left, "server")[1], first - 0.1 * velocity, rtol=0, atol=1e-6)


@pytest.mark.parametrize(
    ("staleness", "expected"),
    [
        ("constant", [1, 1, 1, 1]),
        ("polynomial", [1, 2**-0.5, 3**-0.5, 9**-0.5]),
        ("hinge", [1, 1, 1, 1 / (10 * 4 + 1)]),
    ],
)
def test_fedasync_weighs_by_staleness(staleness: str, expected: list[float]) -> None:
    algorithm = FedAsync(FedAsyncHyper(staleness=staleness))  # type: ignore[arg-type]
    assert [algorithm.sigma(stale) for stale in (0, 1, 2, 8)] == pytest.approx(expected)


@pytest.mark.parametrize("staleness", ["constant", "polynomial", "hinge"])
def test_fedasync_weights_never_grow_with_staleness(staleness: str) -> None:
    algorithm = FedAsync(FedAsyncHyper(staleness=staleness))  # type: ignore[arg-type]
    weights = [algorithm.sigma(stale) for stale in range(50)]
    assert weights[0] == 1 and all(one >= later > 0 for one, later in itertools.pairwise(weights))


def test_fedasync_mixes_what_comes() -> None:
    hyper = FedAsyncHyper(local_steps=2, alpha=0.6, staleness="polynomial", power=0.5, proximal=0.3)
    left, problem = solve(FedAsync, hyper, workers=2, speeds=(1.0, 2.5), step=0.2)
    start = problem.initial.astype(np.float64)

    def solved(begin: np.ndarray, rank: int) -> np.ndarray:
        model = begin
        for _ in range(2):
            model = model - 0.1 * (problem.slope(model, rank) + 0.3 * (model - begin))
        return model

    shown = models(left, "server")
    expected = start + 0.6 * (solved(start, 0) - start)
    np.testing.assert_allclose(shown[1], expected, rtol=0, atol=1e-6)
    second = expected + 0.6 * (solved(expected, 0) - expected)
    np.testing.assert_allclose(shown[2], second, rtol=0, atol=1e-6)
    third = second + 0.6 * 3**-0.5 * (solved(start, 1) - second)  # two versions late
    np.testing.assert_allclose(shown[3], third, rtol=0, atol=1e-6)
    assert notes(left, "staleness")[:3] == [0, 0, 2]


def test_a_fedasync_model_lies_between_those_that_were_mixed() -> None:
    left, problem = solve(FedAsync, FedAsyncHyper(local_steps=3), speeds=UNEQUAL, horizon=20.0)
    low = np.minimum(problem.initial, problem.optimum.min(axis=0)) - 1e-4
    high = np.maximum(problem.initial, problem.optimum.max(axis=0)) + 1e-4
    for shot in models(left, "server").values():  # lr h < 1: local steps never leave the box
        assert (low <= shot).all() and (shot <= high).all()
