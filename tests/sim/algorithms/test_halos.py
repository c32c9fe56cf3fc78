"""HALoS: what crosses between regions, and how both kinds of servers follow what they get."""

from __future__ import annotations

import numpy as np

from algorithms.halos import HALoS, Hyper
from testbed.api import DelayedNesterov
from testbed.network.model import Channel
from testbed.network.presets import two_racks
from tests.support.quadratic import Quadratic, models, solve

RACKS = two_racks(4, Channel(1e9, 0.0001), (Channel(5e6, 0.100), Channel(5e6, 0.100)))
SPEEDS = (1.0, 1.3, 1.7, 2.9)


def test_only_one_change_in_so_many_leaves_its_region() -> None:
    left, _ = solve(HALoS, Hyper(merge_after=5), speeds=SPEEDS, network=RACKS, horizon=60.0)
    for region, workers in (("region@server", {"w1", "w2"}), ("region@w3", {"w3", "w4"})):
        changes = [row for row in left.messages if row["target"] == region and row["tag"] == "change"]
        sent = [row["sent"] for row in left.messages if row["source"] == region and row["tag"] == "progress"]
        merged = [row["arrived"] for row in left.messages if row["target"] == region and row["tag"] == "global"]
        assert {row["source"] for row in changes} == workers and len(merged) > 10
        # Five changes after each merge comes the next one, however many arrived while the last was under way.
        for merge, following in zip([0.0, *merged], sent, strict=False):
            assert sum(merge < row["arrived"] <= following for row in changes) == 5


def test_alone_and_without_momentum_it_is_plain_sgd() -> None:
    hyper = Hyper(
        local_steps=3, merge_after=1, mixing=1.0, region_lr=1.0, region_momentum=0.0, region_every=1,
        global_lr=1.0, global_momentum=0.0, global_every=1,
    )  # fmt: skip
    left, problem = solve(HALoS, hyper, workers=1, step=0.1)  # so that each merge is over before the next change
    for version in (1, 2, 20):
        expected = problem.after(problem.initial.astype(np.float64), 0, 3 * version)
        np.testing.assert_allclose(models(left, "server")[version], expected, rtol=0, atol=1e-5)


def test_a_region_and_the_server_follow_their_equations() -> None:
    """One worker, whose every second change is merged while it computes the next."""
    hyper = Hyper(local_steps=3, merge_after=2, region_every=2, global_every=1)
    left, problem = solve(HALoS, hyper, workers=1, problem=Quadratic(1), step=0.1)
    region, common, began = problem.initial.copy(), problem.initial.copy(), problem.initial
    merged = region.copy()
    inner, outer = DelayedNesterov(0.4, 0.9, every=2), DelayedNesterov(0.15, 0.5, every=1)
    for version in (1, 2, 3, 4):
        for _ in range(2):
            trained = problem.after(began.astype(np.float64), 0, 3).astype(np.float32)
            inner.step(region, began - trained)
            began = region.copy()  # the answer, which does not wait for a merge
        outer.step(common, merged - region)
        region += np.float32(0.25) * (common - region)
        merged = region.copy()
        np.testing.assert_allclose(models(left, "server")[version], common, rtol=1e-4, atol=1e-5)
