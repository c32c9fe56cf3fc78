"""Tests for NBSync against the recurrence of its published code."""

import dataclasses
from itertools import pairwise
from typing import Any

import numpy as np
import pytest

from algorithms.nbsync import Hyper, NBSync
from testbed.api import Message, Node, Vector
from testbed.engines.sim.trial import Trial
from testbed.network.model import Channel
from testbed.network.presets import star
from testbed.spec.run import FlowModel
from tests.support.quadratic import WORKLOAD, Quadratic, get_models, get_notes, solve

SPEEDS = (1.0, 2.0, 3.0, 5.0)


def run(workers: int = 4, hyper: Hyper | None = None, delay: float = 0.1, **settings: Any) -> tuple[Trial, Quadratic]:
    link = Channel(20e6, delay / 2)
    settings.setdefault("speeds", SPEEDS[:workers])
    return solve(NBSync, hyper, workers=workers, horizon=20.0, network=star([(link, link)] * workers), **settings)


def get_step_counts(result: Trial, workers: int = 4) -> list[list[int]]:
    """Return n_i, indexed by round and worker."""
    step_counts = [[int(n) for n in get_notes(result, "steps", f"w{rank + 1}")] for rank in range(workers)]
    return [list(round) for round in zip(*step_counts, strict=False)]


def test_matches_reference() -> None:
    result, problem = run()
    step_counts, history = get_step_counts(result), get_models(result, "server")
    assert len(set(step_counts[5])) > 1  # fast workers take more steps
    start = problem.initial.astype(np.float64)
    first = [problem.run_local_sgd(start, rank, 1) for rank in range(4)]
    expected = [start, start + np.mean([x - start for x in first], axis=0)]
    for round in range(1, 15):
        # Round 1 continues from the first local step; later rounds start from the previous global model.
        bases = first if round == 1 else [expected[round - 1]] * 4
        deltas = [problem.run_local_sgd(x, rank, step_counts[round][rank]) - x for rank, x in enumerate(bases)]
        expected.append(expected[round] + np.mean(deltas, axis=0))
    for version in range(1, 16):
        np.testing.assert_allclose(history[version], expected[version], rtol=0, atol=2e-5)


def test_reduces_to_delayed_sgd_with_one_worker() -> None:
    result, problem = run(workers=1, hyper=Hyper(n_max=1), speeds=(1.0,))
    history = get_models(result, "server")
    expected = [problem.initial.astype(np.float64)]
    expected.append(problem.run_local_sgd(expected[0], 0, 1))
    expected.append(
        expected[1] + problem.run_local_sgd(expected[1], 0, 1) - expected[1]
    )  # step 2 continues from step 1
    for version in range(2, 20):  # W_{r+1} = W_r - lr g(W_{r-1})
        expected.append(expected[version] - problem.workload.lr * problem.exact_grad(expected[version - 1], 0))
    for version in range(1, 20):
        np.testing.assert_allclose(history[version], expected[version], rtol=0, atol=1e-5)


def test_worker_resumes_from_received_model() -> None:
    observed: dict[str, list[bytes]] = {}

    class Instrumented(NBSync):
        async def worker(self, node: Node) -> None:
            train, poll = node.train, node.poll

            def poll_spy(*args: Any, **kwargs: Any) -> Message | None:
                if (message := poll(*args, **kwargs)) is not None:
                    observed.setdefault(node.name, []).append(message.vector.tobytes())
                return message

            async def spy(model: Vector, *steps: Any, **kwargs: Any) -> Vector:
                if node.name in observed and len(observed[node.name]) % 2:  # first step after receiving a model
                    observed[node.name].append(model.tobytes())
                return await train(model, *steps, **kwargs)

            node.poll, node.train = poll_spy, spy  # type: ignore[method-assign, assignment]
            await super().worker(node)

    Instrumented.Hyper, Instrumented.roles = NBSync.Hyper, NBSync.roles
    result, _ = solve(Instrumented, speeds=SPEEDS, horizon=10.0)
    history = {model.tobytes() for model in get_models(result, "server").values()}
    for pairs in observed.values():
        assert len(pairs) > 20
        assert all(x == y for x, y in zip(pairs[::2], pairs[1::2], strict=False)) and set(pairs) <= history


def test_server_learning_rate() -> None:
    result, problem = run(hyper=Hyper(server_lr=0.5))
    step_counts, history = get_step_counts(result), get_models(result, "server")
    base = history[4].astype(np.float64)
    deltas = [problem.run_local_sgd(base, rank, n) - base for rank, n in enumerate(step_counts[5])]
    np.testing.assert_allclose(history[6], history[5] + 0.5 * np.mean(deltas, axis=0), rtol=0, atol=2e-5)


@pytest.mark.parametrize("delay", [0.0, 0.1, 1.0])
def test_workers_never_block(delay: float) -> None:
    result, _ = run(delay=delay)
    for rank, slowdown in enumerate(SPEEDS):
        spans = [span for span in result.spans if (span["node"], span["phase"]) == (f"w{rank + 1}", "compute")]
        assert all(x["end"] == y["start"] for x, y in pairwise(spans))
        assert len(spans) >= 20.0 / (0.02 * slowdown) - 1


@pytest.mark.slow
def test_steps_per_round_grow_with_latency() -> None:
    means = [np.mean(get_step_counts(run(delay=delay)[0])[2:-1], axis=0) for delay in (0.0, 0.2, 0.8, 1.6)]
    assert all((x <= y).all() for x, y in pairwise(means))
    # A round takes one RTT plus the remainder of the straggler's current step.
    assert 1.6 / 0.02 <= means[-1][0] <= (1.6 + 0.1 + 0.1) / 0.02


def test_one_update_in_flight_per_worker() -> None:
    result, _ = run()
    for worker in ("w1", "w4"):
        pushed = [row for row in result.messages if row["source"] == worker]
        pulled = [row for row in result.messages if row["target"] == worker]
        assert [row["version"] for row in pushed] == list(range(len(pushed)))
        for push, reply in zip(pushed[1:], pulled, strict=False):
            assert push["sent"] >= reply["arrived"]
    for version in range(10):
        last = max(row["arrived"] for row in result.messages if (row["target"], row["version"]) == ("server", version))
        sent = [row["sent"] for row in result.messages if (row["source"], row["version"]) == ("server", version + 1)]
        assert min(sent) == last


def test_n_max_limits_local_steps() -> None:
    result, _ = run(hyper=Hyper(n_max=3), delay=0.8)
    assert set(get_notes(result, "steps")) == {1.0, 3.0}


def test_normalisation_by_step_count() -> None:
    result, problem = run(hyper=Hyper(normalise=True))
    step_counts, history = get_step_counts(result), get_models(result, "server")
    base, version = history[4].astype(np.float64), 5
    deltas = [(problem.run_local_sgd(base, rank, n) - base) / n for rank, n in enumerate(step_counts[version])]
    expected = history[version] + np.mean(step_counts[version]) * np.mean(deltas, axis=0)
    np.testing.assert_allclose(history[version + 1], expected, rtol=0, atol=2e-5)


def test_long_rounds_oscillate_with_period_six() -> None:
    """W_{r+1} = W_r - s W_{r-1}, s = 1 - (1 - lr h)^n near 1: roots of modulus sqrt(s) at an angle of 60 degrees."""
    problem = Quadratic(1, curvature=(1.0, 1.0))
    problem.optimum[:] = 0.0
    result, _ = run(workers=1, speeds=(1.0,), problem=problem, delay=1.0, sim=FlowModel(model="flow"))
    (steps,) = set(get_notes(result, "steps")[2:])
    fraction = 1 - 0.9**steps
    root = np.roots([1.0, -1.0, fraction])[0]
    assert abs(root) == pytest.approx(np.sqrt(fraction)) and abs(np.angle(root, deg=True)) == pytest.approx(60, abs=0.5)
    values = [float(snapshot[0]) for _, snapshot in sorted(get_models(result, "server").items())][5:]
    assert len(values) > 10
    for x_prev, x, x_next in zip(values, values[1:], values[2:], strict=False):
        assert x_next == pytest.approx(x - fraction * x_prev, abs=1e-5)
    assert max(map(abs, values[-6:])) > 0.9 * max(map(abs, values[:6]))  # FedAvg would converge in one round


def test_momentum_is_kept_or_reset() -> None:
    problem = Quadratic(1, dataclasses.replace(WORKLOAD, momentum=0.5))
    histories = {}
    for mode in ("keep", "reset"):
        result, _ = run(workers=1, hyper=Hyper(n_max=1, momentum=mode), speeds=(1.0,), problem=problem)
        histories[mode] = get_models(result, "server")
    start = problem.initial.astype(np.float64)
    grad = problem.exact_grad(start, 0)
    first = start - 0.1 * grad
    second = first - 0.1 * (0.5 * grad + problem.exact_grad(first, 0))
    for history in histories.values():  # the first switch comes after two steps
        np.testing.assert_allclose(history[2], second, rtol=0, atol=1e-5)
    velocity = 0.5 * grad + problem.exact_grad(first, 0)
    with_momentum = second - 0.1 * (0.5 * velocity + problem.exact_grad(first, 0))  # from base W_1 = first
    without_momentum = second - 0.1 * problem.exact_grad(first, 0)
    np.testing.assert_allclose(histories["keep"][3], with_momentum, rtol=0, atol=1e-5)
    np.testing.assert_allclose(histories["reset"][3], without_momentum, rtol=0, atol=1e-5)
