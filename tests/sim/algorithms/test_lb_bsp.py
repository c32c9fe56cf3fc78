"""Tests for LB-BSP."""

import dataclasses
from itertools import pairwise

import numpy as np
import pytest

from algorithms.lb_bsp import LBBSP
from algorithms.lb_bsp import Hyper as LBBSPHyper
from testbed.engines.sim.trial import trial
from testbed.network.model import Channel
from testbed.network.presets import star
from testbed.spec.run import Compute
from tests.support.quadratic import WORKLOAD, Quadratic, get_models, get_notes, solve


def test_batch_sizes_follow_throughput() -> None:
    """A worker four times faster than the other three gets 64 * 4/7 = 36.6 of the 64 samples."""
    result, problem = solve(LBBSP, LBBSPHyper(), speeds=(4.0, 4.0, 4.0, 1.0), horizon=5.0)
    sizes = [get_notes(result, "batch", f"w{rank + 1}") for rank in range(4)]
    assert [row[0] for row in sizes] == [16] * 4
    assert [set(row[1:]) for row in sizes] == [{9}, {9}, {9}, {37}]
    model, history = problem.initial.astype(np.float64), get_models(result, "server")
    for version in range(1, 11):
        weights = [16] * 4 if version == 1 else [9, 9, 9, 37]
        grads = [problem.exact_grad(model, rank) for rank in range(4)]
        model = model - WORKLOAD.lr * np.average(grads, axis=0, weights=weights)
        np.testing.assert_allclose(history[version], model, rtol=0, atol=1e-5)


def test_rebalancing_period_and_communication_time() -> None:
    """A 2.6 kB model takes 1 ms plus the link latency in each direction. A step takes 20 ms."""
    near, far = Channel(20e6, 0.001), Channel(20e6, 0.030)
    network = star([(near, near), (far, far)])
    sizes = {}
    for travel in (False, True):
        result, _ = solve(LBBSP, LBBSPHyper(every=10, memory=0.0, travel=travel), workers=2, network=network)
        assert get_notes(result, "batch", "w1")[:10] == [16] * 10
        sizes[travel] = get_notes(result, "batch", "w1")[10]
    assert sizes[False] == 16
    assert sizes[True] == pytest.approx(32 * 82 / (82 + 24), abs=1)  # 20 + 2 * 31 and 20 + 2 * 2 ms


def test_converges_monotonically_with_fixed_overhead() -> None:
    """A step takes 30 ms plus 1 ms per sample, scaled by 1 or 3.

    The imbalance contracts in each round by roughly the fixed fraction of the step time.
    """
    workload = dataclasses.replace(WORKLOAD, batch_size=64)
    result = trial(
        LBBSP, LBBSPHyper(memory=0.0), workers=2, objective=Quadratic(2, workload), workload=workload,  # type: ignore[arg-type]
        compute=Compute(0.094, (1.0, 3.0), base=0.030),
    )  # fmt: skip
    fast, slow = (
        [row["end"] - row["start"] for row in result.spans if row["node"] == worker and row["phase"] == "compute"]
        for worker in ("w1", "w2")
    )
    ratios = [t_slow / t_fast for t_fast, t_slow in zip(fast, slow, strict=False)]
    assert ratios[0] == pytest.approx(3)
    assert ratios[1] > 1.2
    assert all(0.97 < after <= before for before, after in pairwise(ratios[:8]))
    assert ratios[7] == pytest.approx(1, abs=0.05)
