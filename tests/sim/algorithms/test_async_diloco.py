"""Tests for asynchronous DiLoCo."""

import numpy as np
import pytest

from algorithms.async_diloco import AsyncDiLoCo, Hyper
from algorithms.diloco import DiLoCo
from algorithms.diloco import Hyper as DiLoCoHyper
from tests.support.quadratic import get_models, get_notes, solve


@pytest.mark.parametrize("options", [{"synchronous_rounds": 100}, {"grace": 0.05}])
def test_synchronous_rounds_match_diloco(options: dict[str, float]) -> None:
    speeds = (1.0, 1.1, 1.2, 1.3)  # updates arrive within 30 ms
    result, _ = solve(AsyncDiLoCo, Hyper(local_steps=5, dynamic=False, **options), speeds=speeds)
    baseline, _ = solve(DiLoCo, DiLoCoHyper(local_steps=5), speeds=speeds)
    history, expected = get_models(result, "server"), get_models(baseline, "w1")
    for round in (1, 2, 3, 10):
        np.testing.assert_allclose(history[4 * round], expected[round], rtol=1e-4, atol=1e-5)


def test_asynchronous_after_warm_up() -> None:
    result, _ = solve(AsyncDiLoCo, Hyper(local_steps=5, synchronous_rounds=3), speeds=(1.0, 1.1, 1.2, 5.0))
    stale = get_notes(result, "staleness")
    assert stale[:12] == [0, 1, 2, 3] * 3  # position within the round
    assert max(get_notes(result, "staleness", "server")[12:]) > 3


@pytest.mark.parametrize(("dynamic", "expected"), [(True, [10, 5, 2]), (False, [10, 10, 10])])
def test_slow_workers_take_fewer_steps(dynamic: bool, expected: list[int]) -> None:
    # Speeds of 1, 1/2 and 1/4.2 give 10, 5 and 2.4 steps, once the fastest worker has reported.
    speeds = (1.0, 2.0, 4.2)
    result, _ = solve(AsyncDiLoCo, Hyper(local_steps=10, dynamic=dynamic), workers=3, speeds=speeds)
    for rank, slowdown in enumerate(speeds):
        spans = [row for row in result.spans if row["phase"] == "compute" and row["node"] == f"w{rank + 1}"]
        steps = [round((row["end"] - row["start"]) / (0.02 * slowdown)) for row in spans]
        assert steps[0] == 10 and set(steps[1:-1]) == {expected[rank]}  # the last round may be truncated
