"""Mini-batches, groups and bounds that follow speed, and parts of the model that follow bandwidth."""

from __future__ import annotations

import dataclasses
from collections import Counter
from itertools import pairwise

import numpy as np
import pytest

from algorithms.gssp import GSSP
from algorithms.gssp import Hyper as GSSPHyper
from algorithms.lb_bsp import LBBSP
from algorithms.lb_bsp import Hyper as LBBSPHyper
from algorithms.sharded_ssgd import Hyper as ShardedHyper
from algorithms.sharded_ssgd import ShardedSSGD
from algorithms.ssp import SSP
from algorithms.ssp import Hyper as SSPHyper
from testbed.api import Clocks
from testbed.engines.sim.trial import trial
from testbed.network.model import Channel, Link, Network, Placement, Site
from testbed.network.presets import star, two_racks
from testbed.spec.run import Compute, FlowModel
from tests.sim.peers import Pushed
from tests.support.quadratic import WORKLOAD, Quadratic, models, notes, solve

FAST_LAN = Channel(1e9, 0.0001)


def test_mini_batches_follow_speed_and_a_step_is_that_on_all_samples() -> None:
    """Of 64 samples, who is four times faster than the three others gets 64 * 4/7 = 36.6."""
    left, problem = solve(LBBSP, LBBSPHyper(), speeds=(4.0, 4.0, 4.0, 1.0), horizon=5.0)
    sizes = [notes(left, "batch", f"w{rank + 1}") for rank in range(4)]
    assert [own[0] for own in sizes] == [16] * 4
    assert [set(own[1:]) for own in sizes] == [{9}, {9}, {9}, {37}]
    model, shown = problem.initial.astype(np.float64), models(left, "server")
    for version in range(1, 11):
        weights = [16] * 4 if version == 1 else [9, 9, 9, 37]
        slopes = [problem.slope(model, rank) for rank in range(4)]
        model = model - WORKLOAD.lr * np.average(slopes, axis=0, weights=weights)
        np.testing.assert_allclose(shown[version], model, rtol=0, atol=1e-5)


def test_sizes_change_once_in_so_many_rounds_and_count_travel_if_asked() -> None:
    """A model of 2.6 kB takes 1 ms a link beside the delay, and its way counts twice. A step takes 20 ms."""
    near, far = Channel(20e6, 0.001), Channel(20e6, 0.030)
    network = star([(near, near), (far, far)])
    sizes = {}
    for travel in (False, True):
        left, _ = solve(LBBSP, LBBSPHyper(every=10, memory=0.0, travel=travel), workers=2, network=network)
        assert notes(left, "batch", "w1")[:10] == [16] * 10
        sizes[travel] = notes(left, "batch", "w1")[10]
    assert sizes[False] == 16
    assert sizes[True] == pytest.approx(32 * 82 / (82 + 24), abs=1)  # 20 + 2 * 31 and 20 + 2 * 2 ms


def test_a_fixed_cost_of_a_step_makes_sizes_follow_slowly_but_not_swing() -> None:
    """Steps of 30 ms and 1 ms a sample, times 1 or 3. In each round, the difference of times shrinks to about the share
    of the fixed 30 ms.
    """
    workload = dataclasses.replace(WORKLOAD, batch=64)
    left = trial(
        LBBSP, LBBSPHyper(memory=0.0), workers=2, objective=Quadratic(2, workload), workload=workload,  # type: ignore[arg-type]
        compute=Compute(0.094, (1.0, 3.0), base=0.030),
    )  # fmt: skip
    fast, slow = (
        [row["end"] - row["start"] for row in left.spans if row["node"] == worker and row["phase"] == "compute"]
        for worker in ("w1", "w2")
    )
    ratios = [two / one for one, two in zip(fast, slow, strict=False)]
    assert ratios[0] == pytest.approx(3)
    assert ratios[1] > 1.2
    assert all(0.97 < after <= before for before, after in pairwise(ratios[:8]))
    assert ratios[7] == pytest.approx(1, abs=0.05)


def test_one_group_is_ssp() -> None:
    """All in one site, where every pull asks the server."""
    hosts = ("server", "w1", "w2", "w3")
    network = Network("one", (Site("here", hosts, Channel(20e6, 0.005)),), (), hosts[1:], "server")
    speeds = (1.0, 1.31, 4.17)
    gssp, _ = solve(GSSP, GSSPHyper(bound=2), workers=3, network=network, speeds=speeds, horizon=4.0)
    ssp, _ = solve(SSP, SSPHyper(bound=2, cache=False), workers=3, network=network, speeds=speeds, horizon=4.0)
    (node,) = {shot.node for shot in gssp.snapshots}
    mine, other = models(gssp, node), models(ssp, "server")
    assert len(mine) > 50
    assert all(mine[version].tobytes() == other[version].tobytes() for version in range(1, 50))


def test_a_slow_group_holds_up_no_other_and_every_gradient_counts_once() -> None:
    """Two sites of two workers, of which one worker of the second is slow. All gradients are the same everywhere, so a
    model tells how many of each worker it holds.
    """
    link = Channel(20e6, 0.010)
    network, problem = two_racks(4, FAST_LAN, (link, link)), Pushed(4)
    left, _ = solve(GSSP, GSSPHyper(bound=2), problem=problem, network=network, speeds=(1, 1, 1, 8), horizon=8.0)
    steps = Counter(row["source"] for row in left.messages if row["tag"] == "gradient" and "@" not in row["source"])
    assert steps["w1"] == pytest.approx(steps["w2"], abs=3) and steps["w1"] > 6 * steps["w4"]
    assert steps["w3"] - steps["w4"] in (2, 3)
    last = max((shot for shot in left.snapshots), key=lambda shot: shot.version)
    moved = (problem.initial - last.model) / (WORKLOAD.lr / 4)
    held = np.linalg.lstsq(problem.direction.T, moved, rcond=None)[0]
    np.testing.assert_allclose(held, np.round(held), atol=1e-2)
    assert np.round(held) == pytest.approx([steps[f"w{rank + 1}"] for rank in range(4)], abs=4)


def test_groups_by_speed_are_of_those_that_are_about_as_fast() -> None:
    left, _ = solve(GSSP, GSSPHyper(groups=2), speeds=(1.0, 5.0, 1.2, 4.0), horizon=3.0)
    groups = {row["source"]: row["target"] for row in left.messages if row["tag"] == "gradient"}
    assert groups["w1"] == groups["w3"] != groups["w2"] == groups["w4"]


def test_extra_steps_end_just_before_those_of_the_slowest() -> None:
    """A worker ends a step of 1 s at 10.0. The slowest ended one of 3.4 s at 9.0, so its next end at 12.4 and 15.8."""
    clocks = Clocks(["fast", "slow"], bound=3)
    for _ in range(4):
        clocks.tick("fast")
    paces = {"fast": (10.0, 1.0), "slow": (9.0, 3.4)}
    assert [SSP(SSPHyper(extra=extra)).more_steps(clocks, paces, "fast") for extra in (0, 1, 2, 5)] == [0, 1, 2, 2]
    assert SSP(SSPHyper(extra=5)).more_steps(clocks, paces, "slow") == 0


def test_extra_steps_have_a_bound_too() -> None:
    gaps = {}
    for extra in (0, 4):
        left, _ = solve(SSP, SSPHyper(bound=1, extra=extra), speeds=(1.0, 1.3, 1.7, 4.1), horizon=20.0)
        gaps[extra] = max(notes(left, "gap"))
    assert gaps[0] == 2 < gaps[4] <= 1 + 4 + 1


def test_parts_follow_the_least_rate_of_each_server() -> None:
    """The rates of two workers are (100, 20, 50) and (80, 40, 10). Of 3,300 numbers, equal parts take 110 s."""
    algorithm = ShardedSSGD(ShardedHyper())
    assert algorithm.new_sizes([1100] * 3, [80, 20, 10]) == [2400, 600, 300]
    assert algorithm.new_sizes([1100] * 3, [50, 50, 48]) == [1100] * 3  # not worth it
    assert algorithm.new_sizes([1100] * 3, [100, 100, 0.01])[2] == round(3300 * 0.02 / 1.02)  # still measured


def test_a_server_behind_a_slow_link_gets_a_smaller_part_and_rounds_get_shorter() -> None:
    """Two servers behind 8 and 2 Mbit/s, and a payload of 1 MB: halves take 2 s there and 2 s back on the slow link,
    and parts of four fifths and one fifth 0.8 s each way.
    """
    sites = tuple(Site(f"site-{host}", (host,)) for host in ("s1", "s2", "w1"))
    speeds = {"site-s1": Channel(8e6, 0.001), "site-s2": Channel(2e6, 0.001), "site-w1": Channel(1e9, 0.001)}
    links = tuple(Link("hub", site, channel, channel) for site, channel in speeds.items())
    network = Network("shares", (Site("hub", ()), *sites), links, ("w1",), "s1", (Placement("server", ("s1", "s2")),))
    problem = Quadratic(1, dataclasses.replace(WORKLOAD, payload=1e6))
    left, _ = solve(
        ShardedSSGD, ShardedHyper(every=3), workers=1, network=network, problem=problem, horizon=40.0,
        sim=FlowModel(slow_start=False),
    )  # fmt: skip
    times = {shot.version: shot.time for shot in left.snapshots}
    model = problem.initial.astype(np.float64)
    for version in range(1, 10):  # whatever the parts are
        model = problem.after(model, 0, 1)
        np.testing.assert_allclose(models(left, "w1")[version], model, rtol=0, atol=1e-5)
    assert times[3] / 3 == pytest.approx(4.0 * 1514 / 1448, rel=0.05)
    assert (times[9] - times[6]) / 3 == pytest.approx(1.6 * 1514 / 1448, rel=0.1)
