"""Tests for HALoS."""

import numpy as np

from algorithms.halos import HALoS, Hyper
from testbed.api import DelayedNesterov
from testbed.network.model import Channel
from testbed.network.presets import two_racks
from tests.support.quadratic import Quadratic, get_models, solve

RACKS = two_racks(4, Channel(1e9, 0.0001), (Channel(5e6, 0.100), Channel(5e6, 0.100)))
SPEEDS = (1.0, 1.3, 1.7, 2.9)


def test_region_pushes_every_k_updates() -> None:
    result, _ = solve(HALoS, Hyper(merge_after=5), speeds=SPEEDS, network=RACKS, horizon=60.0)
    for region, workers in (("region@server", {"w1", "w2"}), ("region@w3", {"w3", "w4"})):
        updates = [row for row in result.messages if row["target"] == region and row["tag"] == "change"]
        sent = [row["sent"] for row in result.messages if row["source"] == region and row["tag"] == "progress"]
        merged = [row["arrived"] for row in result.messages if row["target"] == region and row["tag"] == "global"]
        assert {row["source"] for row in updates} == workers and len(merged) > 10
        # The count restarts after each merge, ignoring updates that arrived while it was in flight.
        for merge, next_push in zip([0.0, *merged], sent, strict=False):
            assert sum(merge < row["arrived"] <= next_push for row in updates) == 5


def test_reduces_to_sgd_with_one_worker() -> None:
    hyper = Hyper(
        local_steps=3, merge_after=1, mixing=1.0, region_lr=1.0, region_momentum=0.0, region_every=1,
        global_lr=1.0, global_momentum=0.0, global_every=1,
    )  # fmt: skip
    result, problem = solve(HALoS, hyper, workers=1, step=0.1)  # each merge completes before the next update
    for version in (1, 2, 20):
        expected = problem.run_local_sgd(problem.initial.astype(np.float64), 0, 3 * version)
        np.testing.assert_allclose(get_models(result, "server")[version], expected, rtol=0, atol=1e-5)


def test_matches_reference() -> None:
    """With one worker, every second update triggers a merge that overlaps with the next round."""
    hyper = Hyper(local_steps=3, merge_after=2, region_every=2, global_every=1)
    result, problem = solve(HALoS, hyper, workers=1, problem=Quadratic(1), step=0.1)
    region, global_model, base = problem.initial.copy(), problem.initial.copy(), problem.initial
    merged = region.copy()
    inner, outer = DelayedNesterov(0.4, 0.9, every=2), DelayedNesterov(0.15, 0.5, every=1)
    for version in (1, 2, 3, 4):
        for _ in range(2):
            trained = problem.run_local_sgd(base.astype(np.float64), 0, 3).astype(np.float32)
            inner.step(region, base - trained)
            base = region.copy()  # the reply precedes the merge
        outer.step(global_model, merged - region)
        region += np.float32(0.25) * (global_model - region)
        merged = region.copy()
        np.testing.assert_allclose(get_models(result, "server")[version], global_model, rtol=1e-4, atol=1e-5)
