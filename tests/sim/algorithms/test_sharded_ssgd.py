"""Tests for sharded SSGD."""

import dataclasses

import numpy as np
import pytest

from algorithms.sharded_ssgd import Hyper as ShardedHyper
from algorithms.sharded_ssgd import ShardedSSGD
from testbed.network.model import Channel, Link, Network, Placement, Site
from testbed.spec.run import FlowModel
from tests.support.quadratic import WORKLOAD, Quadratic, get_models, solve


def test_shards_follow_minimum_throughput() -> None:
    """Two workers have rates (100, 20, 50) and (80, 40, 10). Equal shards of 3,300 values take 110 s."""
    algorithm = ShardedSSGD(ShardedHyper())
    assert algorithm.new_sizes([1100] * 3, [80, 20, 10]) == [2400, 600, 300]
    assert algorithm.new_sizes([1100] * 3, [50, 50, 48]) == [1100] * 3  # gain below the threshold
    assert algorithm.new_sizes([1100] * 3, [100, 100, 0.01])[2] == round(3300 * 0.02 / 1.02)  # minimum shard size


def test_rebalancing_shortens_rounds() -> None:
    """With servers on 8 and 2 Mbit/s links, a 1 MB model takes 2 s each way if split 1:1, and 0.8 s if split 4:1."""
    sites = tuple(Site(f"site-{host}", (host,)) for host in ("s1", "s2", "w1"))
    speeds = {"site-s1": Channel(8e6, 0.001), "site-s2": Channel(2e6, 0.001), "site-w1": Channel(1e9, 0.001)}
    links = tuple(Link("hub", site, channel, channel) for site, channel in speeds.items())
    network = Network("shares", (Site("hub", ()), *sites), links, ("w1",), "s1", (Placement("server", ("s1", "s2")),))
    problem = Quadratic(1, dataclasses.replace(WORKLOAD, payload=1e6))
    result, _ = solve(
        ShardedSSGD, ShardedHyper(every=3), workers=1, network=network, problem=problem, horizon=40.0,
        sim=FlowModel(slow_start=False),
    )  # fmt: skip
    times = {snapshot.version: snapshot.time for snapshot in result.snapshots}
    model = problem.initial.astype(np.float64)
    for version in range(1, 10):  # sharding does not affect the model
        model = problem.run_local_sgd(model, 0, 1)
        np.testing.assert_allclose(get_models(result, "w1")[version], model, rtol=0, atol=1e-5)
    assert times[3] / 3 == pytest.approx(4.0 * 1514 / 1448, rel=0.05)
    assert (times[9] - times[6]) / 3 == pytest.approx(1.6 * 1514 / 1448, rel=0.1)
