"""Tests for ESync."""

import numpy as np
import pytest

from algorithms.esync import ESync, Hyper
from testbed.engines.sim.trial import Trial
from testbed.network.model import Channel
from testbed.network.presets import star
from tests.support.quadratic import get_models, get_notes, solve

pytestmark = pytest.mark.exhaustive

LAN = star([(Channel(None, 1e-6), Channel(None, 1e-6))] * 4)
"""Network with negligible latency."""


def get_step_counts(result: Trial) -> list[list[int]]:
    step_counts = [[int(n) for n in get_notes(result, "steps", f"w{rank + 1}")] for rank in range(4)]
    return [list(round) for round in zip(*step_counts, strict=False)]


@pytest.mark.parametrize("query", ["waiting", "pipelined"])
def test_step_counts_fill_straggler_step(query: str) -> None:
    """Step times of 2.01, 1, 0.5 and 0.25 s give 1, 2, 4 and 8 steps per round."""
    hyper = Hyper(query=query)  # type: ignore[arg-type]
    result, _ = solve(ESync, hyper, speeds=(8.04, 4.0, 2.0, 1.0), step=0.25, network=LAN, horizon=60.0)
    rounds = get_step_counts(result)
    assert len(rounds) > 20 and all(round == [1, 2, 4, 8] for round in rounds[3:])


def test_pipelined_update_contains_completed_steps() -> None:
    """Only the step in progress is discarded."""
    network = star([(Channel(None, 0.03), Channel(None, 0.03))] * 4)
    hyper = Hyper(query="pipelined")
    result, problem = solve(ESync, hyper, speeds=(8.04, 4.0, 2.0, 1.0), step=0.25, network=network, horizon=60.0)
    history, rounds = get_models(result, "server"), get_step_counts(result)
    assert len(rounds) > 20
    for version, steps in enumerate(rounds[:20]):
        base = (history[version] if version else problem.initial).astype(np.float64)
        mean = np.mean([problem.run_local_sgd(base, rank, n) for rank, n in enumerate(steps)], axis=0)
        np.testing.assert_allclose(history[version + 1], mean, rtol=0, atol=1e-5)


def test_reply_simultaneous_with_step_completion() -> None:
    """The RTT equals the step time exactly; step counts must be the same in every round."""
    network = star([(Channel(None, 0.125), Channel(None, 0.125))] * 4)
    result, _ = solve(ESync, Hyper(query="pipelined"), step=0.25, network=network, horizon=60.0)
    # A stale event must not be mistaken for a step completion in the next round.
    assert len(get_step_counts(result)) > 50 and len({tuple(round) for round in get_step_counts(result)}) == 1


def test_slack_skips_marginal_step() -> None:
    """Steps of 1.03 s and 0.25 s: the fourth ends 0.03 s before the slowest worker is done."""
    steps = {}
    for slack in (0.0, 0.1):
        result, _ = solve(ESync, Hyper(slack=slack), speeds=(4.12, 1.0, 1.0, 1.0), step=0.25, network=LAN, horizon=30.0)
        steps[slack] = {tuple(round) for round in get_step_counts(result)[3:]}
    assert steps == {0.0: {(1, 4, 4, 4)}, 0.1: {(1, 3, 3, 3)}}


def test_homogeneous_workers_take_one_step() -> None:
    result, _ = solve(ESync, network=LAN, horizon=10.0)
    assert {tuple(round) for round in get_step_counts(result)[2:]} == {(1, 1, 1, 1)}


@pytest.mark.parametrize(("query", "delay"), [("waiting", 1e-6), ("waiting", 0.02), ("pipelined", 0.02)])
def test_wait_is_bounded_by_step_and_query_time(query: str, delay: float) -> None:
    network = star([(Channel(None, delay), Channel(None, delay))] * 4)
    result, _ = solve(ESync, Hyper(query=query), speeds=(8.04, 4.0, 2.0, 1.0), step=0.25, network=network, horizon=90.0)  # type: ignore[arg-type]
    for version in range(5, 20):
        pushed = {
            row["source"]: row["arrived"]
            for row in result.messages
            if (row["tag"], row["version"]) == ("change", version)
        }
        for rank, seconds in enumerate((2.01, 1.0, 0.5, 0.25)):
            assert max(pushed.values()) - pushed[f"w{rank + 1}"] < seconds + 4 * delay + 1e-3


def test_server_learning_rate() -> None:
    result, problem = solve(
        ESync, Hyper(server_lr=0.5), speeds=(8.04, 4.0, 2.0, 1.0), step=0.25, network=LAN, horizon=60.0
    )
    history, rounds = get_models(result, "server"), get_step_counts(result)
    for version in range(1, 15):
        base = history[version].astype(np.float64)
        deltas = [problem.run_local_sgd(base, rank, n) - base for rank, n in enumerate(rounds[version])]
        np.testing.assert_allclose(history[version + 1], base + 0.5 * np.mean(deltas, axis=0), rtol=0, atol=1e-5)


def test_every_worker_takes_at_least_one_step() -> None:
    for query in ("waiting", "pipelined"):
        result, _ = solve(ESync, Hyper(query=query), speeds=(1.0, 1.7, 3.1, 9.3), horizon=20.0)  # type: ignore[arg-type]
        assert min(map(min, get_step_counts(result))) >= 1
        assert all(round[3] == 1 for round in get_step_counts(result)[3:])  # the straggler takes exactly one
