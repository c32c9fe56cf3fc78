"""NBSync's invariants, from the recursion of its published code."""

from __future__ import annotations

from itertools import pairwise
from typing import Any

import numpy as np
import pytest

from algorithms.nbsync import Hyper, NBSync
from testbed.api import Message, Node, Vector
from testbed.engines.sim.trial import Trial
from testbed.network.model import Channel
from testbed.network.presets import star
from tests.support.quadratic import Quadratic, models, notes, solve

SPEEDS = (1.0, 2.0, 3.0, 5.0)


def run(workers: int = 4, hyper: Hyper | None = None, delay: float = 0.1, **settings: Any) -> tuple[Trial, Quadratic]:
    link = Channel(20e6, delay / 2)
    settings.setdefault("speeds", SPEEDS[:workers])
    return solve(NBSync, hyper, workers=workers, horizon=20.0, network=star([(link, link)] * workers), **settings)


def steps_of(left: Trial, workers: int = 4) -> list[list[int]]:
    """n_i by round and worker."""
    taken = [[int(n) for n in notes(left, "steps", f"w{rank + 1}")] for rank in range(workers)]
    return [list(round) for round in zip(*taken, strict=False)]


def test_a_change_is_one_round_late_and_every_local_step_counts_once() -> None:
    left, problem = run()
    taken, shown = steps_of(left), models(left, "server")
    assert len(set(taken[5])) > 1  # fast workers take more steps
    start = problem.initial.astype(np.float64)
    first = [problem.after(start, rank, 1) for rank in range(4)]
    globals_ = [start, start + np.mean([one - start for one in first], axis=0)]
    for round in range(1, 15):
        # Round 1 goes on from the step that was pushed already, a later one trains from the model before the newest.
        begin = first if round == 1 else [globals_[round - 1]] * 4
        changes = [problem.after(one, rank, taken[round][rank]) - one for rank, one in enumerate(begin)]
        globals_.append(globals_[round] + np.mean(changes, axis=0))
    for version in range(1, 16):
        np.testing.assert_allclose(shown[version], globals_[version], rtol=0, atol=2e-5)


def test_alone_with_one_step_a_round_it_is_sgd_that_is_one_step_late() -> None:
    left, problem = run(workers=1, hyper=Hyper(n_max=1), speeds=(1.0,))
    shown = models(left, "server")
    models_ = [problem.initial.astype(np.float64)]
    models_.append(problem.after(models_[0], 0, 1))
    models_.append(models_[1] + problem.after(models_[1], 0, 1) - models_[1])  # the second step goes on from the first
    for version in range(2, 20):  # W_{r+1} = W_r - lr g(W_{r-1})
        models_.append(models_[version] - problem.workload.lr * problem.slope(models_[version - 1], 0))
    for version in range(1, 20):
        np.testing.assert_allclose(shown[version], models_[version], rtol=0, atol=1e-5)


def test_a_worker_goes_on_from_the_very_model_that_came() -> None:
    begun: dict[str, list[bytes]] = {}

    class Watched(NBSync):
        async def worker(self, node: Node) -> None:
            train, came = node.train, node.poll

            def polled(*which: Any, **more: Any) -> Message | None:
                if (message := came(*which, **more)) is not None:
                    begun.setdefault(node.name, []).append(message.vector.tobytes())
                return message

            async def watched(model: Vector, *steps: Any, **more: Any) -> Vector:
                if node.name in begun and len(begun[node.name]) % 2:  # the first step after a model has come
                    begun[node.name].append(model.tobytes())
                return await train(model, *steps, **more)

            node.poll, node.train = polled, watched  # type: ignore[method-assign, assignment]
            await super().worker(node)

    Watched.Hyper, Watched.roles = NBSync.Hyper, NBSync.roles
    left, _ = solve(Watched, speeds=SPEEDS, horizon=10.0)
    shown = {model.tobytes() for model in models(left, "server").values()}
    for pairs in begun.values():
        assert len(pairs) > 20
        assert all(one == other for one, other in zip(pairs[::2], pairs[1::2], strict=False)) and set(pairs) <= shown


def test_the_server_follows_the_mean_change_as_far_as_it_is_told() -> None:
    left, problem = run(hyper=Hyper(server_lr=0.5))
    taken, shown = steps_of(left), models(left, "server")
    base = shown[4].astype(np.float64)
    changes = [problem.after(base, rank, n) - base for rank, n in enumerate(taken[5])]
    np.testing.assert_allclose(shown[6], shown[5] + 0.5 * np.mean(changes, axis=0), rtol=0, atol=2e-5)


@pytest.mark.parametrize("delay", [0.0, 0.1, 1.0])
def test_no_worker_ever_waits(delay: float) -> None:
    left, _ = run(delay=delay)
    for rank, slowdown in enumerate(SPEEDS):
        computing = [span for span in left.spans if (span["node"], span["phase"]) == (f"w{rank + 1}", "compute")]
        assert all(one["end"] == other["start"] for one, other in pairwise(computing))
        assert len(computing) >= 20.0 / (0.02 * slowdown) - 1


def test_the_slower_the_network_the_more_steps_a_round() -> None:
    means = [np.mean(steps_of(run(delay=delay)[0])[2:-1], axis=0) for delay in (0.0, 0.2, 0.8, 1.6)]
    assert all((one <= other).all() for one, other in pairwise(means))
    # A round takes a round trip, and what the slowest worker is still at when the model comes.
    assert 1.6 / 0.02 <= means[-1][0] <= (1.6 + 0.1 + 0.1) / 0.02


def test_rounds_are_a_barrier_and_nobody_has_two_changes_under_way() -> None:
    left, _ = run()
    for worker in ("w1", "w4"):
        pushed = [row for row in left.messages if row["source"] == worker]
        pulled = [row for row in left.messages if row["target"] == worker]
        assert [row["version"] for row in pushed] == list(range(len(pushed)))
        for push, answer in zip(pushed[1:], pulled, strict=False):
            assert push["sent"] >= answer["arrived"]
    for version in range(10):
        last = max(row["arrived"] for row in left.messages if (row["target"], row["version"]) == ("server", version))
        sent = [row["sent"] for row in left.messages if (row["source"], row["version"]) == ("server", version + 1)]
        assert min(sent) == last


def test_a_limit_makes_workers_wait() -> None:
    left, _ = run(hyper=Hyper(n_max=3), delay=0.8)
    assert set(notes(left, "steps")) == {1.0, 3.0}


def test_fednova_weighs_every_step_alike() -> None:
    left, problem = run(hyper=Hyper(normalise=True))
    taken, shown = steps_of(left), models(left, "server")
    base, version = shown[4].astype(np.float64), 5
    changes = [(problem.after(base, rank, n) - base) / n for rank, n in enumerate(taken[version])]
    expected = shown[version] + np.mean(taken[version]) * np.mean(changes, axis=0)
    np.testing.assert_allclose(shown[version + 1], expected, rtol=0, atol=2e-5)


def test_long_rounds_make_the_model_swing_with_a_period_of_six_rounds() -> None:
    """W_{r+1} = W_r - s W_{r-1}, s = 1 - (1 - lr h)^n near 1: roots of modulus sqrt(s) at an angle of 60 degrees."""
    problem = Quadratic(1, curvature=(1.0, 1.0))
    problem.optimum[:] = 0.0
    left, _ = run(workers=1, speeds=(1.0,), problem=problem, delay=1.0)
    (steps,) = set(notes(left, "steps")[2:])
    share = 1 - 0.9**steps
    root = np.roots([1.0, -1.0, share])[0]
    assert abs(root) == pytest.approx(np.sqrt(share)) and abs(np.angle(root, deg=True)) == pytest.approx(60, abs=0.5)
    swings = [float(shot[0]) for _, shot in sorted(models(left, "server").items())][5:]
    assert len(swings) > 10
    for before, one, later in zip(swings, swings[1:], swings[2:], strict=False):
        assert later == pytest.approx(one - share * before, abs=1e-5)
    assert max(map(abs, swings[-6:])) > 0.9 * max(map(abs, swings[:6]))  # FedAvg would be there in a round


def test_momentum_is_kept_or_reset_at_a_switch() -> None:
    import dataclasses

    from tests.support.quadratic import WORKLOAD

    problem = Quadratic(1, dataclasses.replace(WORKLOAD, momentum=0.5))
    ways = {}
    for way in ("keep", "reset"):
        left, _ = run(workers=1, hyper=Hyper(n_max=1, momentum=way), speeds=(1.0,), problem=problem)
        ways[way] = models(left, "server")
    start = problem.initial.astype(np.float64)
    slope = problem.slope(start, 0)
    first = start - 0.1 * slope
    second = first - 0.1 * (0.5 * slope + problem.slope(first, 0))
    for shown in ways.values():  # the first switch comes after two steps
        np.testing.assert_allclose(shown[2], second, rtol=0, atol=1e-5)
    velocity = 0.5 * slope + problem.slope(first, 0)
    kept = second - 0.1 * (0.5 * velocity + problem.slope(first, 0))  # from base W_1 = first
    anew = second - 0.1 * problem.slope(first, 0)
    np.testing.assert_allclose(ways["keep"][3], kept, rtol=0, atol=1e-5)
    np.testing.assert_allclose(ways["reset"][3], anew, rtol=0, atol=1e-5)
