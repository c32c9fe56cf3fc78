"""Tests for Hop."""

import dataclasses
import heapq

import numpy as np
import pytest

from algorithms.dpsgd import DPSGD
from algorithms.hop import Hop, Hyper
from testbed.engines.sim.trial import Trial
from tests.support.quadratic import get_models, solve

pytestmark = pytest.mark.exhaustive

NUM_WORKERS = 6
SLOWDOWNS = (10.0, 1.0, 1.0, 1.1, 1.0, 1.0)


def measure_max_gaps(result: Trial) -> dict[int, int]:
    """Return the maximum iteration gap for each ring distance."""
    starts = [
        sorted(
            (row["start"], rank) for row in result.spans if row["phase"] == "compute" and row["node"] == f"w{rank + 1}"
        )
        for rank in range(NUM_WORKERS)
    ]
    steps, gaps = [0] * NUM_WORKERS, dict.fromkeys(range(1, NUM_WORKERS // 2 + 1), 0)
    for _, rank in heapq.merge(*starts):
        steps[rank] += 1
        for other in range(NUM_WORKERS):
            distance = min((rank - other) % NUM_WORKERS, (other - rank) % NUM_WORKERS)
            if distance:
                gaps[distance] = max(gaps[distance], steps[rank] - steps[other])
    return gaps


def run(hyper: Hyper, seconds: float = 12.0) -> Trial:
    return solve(Hop, dataclasses.replace(hyper, graph="ring"), workers=NUM_WORKERS, speeds=SLOWDOWNS, horizon=seconds)[
        0
    ]


def test_tokens_bound_iteration_gap() -> None:
    """The straggler's neighbours reach `max_gap`; backup workers alone would not bound the gap."""
    gaps = measure_max_gaps(run(Hyper(max_gap=3)))
    assert gaps[1] == 3
    assert all(gap <= 3 * distance for distance, gap in gaps.items())


def test_gap_equals_distance_without_backup_workers() -> None:
    assert measure_max_gaps(run(Hyper(max_gap=100, backup=0))) == {1: 1, 2: 2, 3: 3}


@pytest.mark.parametrize("staleness", [0, 2])
def test_staleness_bounds_iteration_gap(staleness: int) -> None:
    """The bound is s + 1 per hop: step k can complete with a model of step k - s, after which k + 1 starts."""
    gaps = measure_max_gaps(run(Hyper(max_gap=100, staleness=staleness)))
    assert gaps[1] == staleness + 1
    assert all(gap <= (staleness + 1) * distance for distance, gap in gaps.items())


def test_skipping_mitigates_straggler() -> None:
    """During the straggler's 0.2 s step, the other workers take one step without skipping and five with it."""
    steps = {}
    for skip in (0, 10):
        result = run(Hyper(max_gap=5, skip=skip), 20.0)
        step_counts = [sum(row["phase"] == "compute" for row in result.spans if row["node"] == f"w{n}") for n in (1, 4)]
        steps[skip] = step_counts[1] / step_counts[0]
    assert steps[0] == pytest.approx(1, abs=0.15)
    assert steps[10] == pytest.approx(5, abs=0.5)


def test_reduces_to_dpsgd() -> None:
    hop, _ = solve(Hop, Hyper(backup=0, graph="ring"), workers=NUM_WORKERS, horizon=2.0)
    dpsgd, _ = solve(DPSGD, workers=NUM_WORKERS, horizon=2.0)
    for worker in ("w1", "w4"):
        actual, expected = get_models(hop, worker), get_models(dpsgd, worker)
        assert len(actual) > 20
        for version in (1, 10, 20):
            np.testing.assert_allclose(actual[version], expected[version], rtol=0, atol=1e-5)


@pytest.mark.parametrize(("backup", "warns"), [(1, True), (0, False)])
def test_warns_about_edges_that_are_never_used(backup: int, warns: bool) -> None:
    """The model of a worker that is ten times slower than the others always arrives too late."""
    hyper = Hyper(graph="ring", backup=backup)
    result, _ = solve(Hop, hyper, workers=5, speeds=(1, 1, 1, 1, 10), horizon=10.0)
    assert any("never used" in row["name"] for row in result.notes) == warns
