"""HiPS: with one step it is SSGD, in one data centre FedAvg, and the WAN carries one model for each."""

from __future__ import annotations

import dataclasses
from collections import Counter

import numpy as np
import pytest

from algorithms.hips import HiPS, Hyper
from testbed.network.model import Channel
from testbed.network.presets import two_racks
from tests.sim.peers import Pushed
from tests.support.quadratic import WORKLOAD, Quadratic, models, solve

LINK = Channel(20e6, 0.010)
NETWORK = two_racks(5, Channel(1e9, 0.0001), (LINK, LINK))  # of three workers and two


@pytest.mark.parametrize("momentum", [0.0, 0.5])
def test_with_one_step_it_is_that_of_all_workers_whatever_their_data_centre(momentum: float) -> None:
    problem = Quadratic(5, dataclasses.replace(WORKLOAD, momentum=momentum))
    left, _ = solve(HiPS, Hyper(), workers=5, problem=problem, network=NETWORK, horizon=4.0)
    model, shown = problem.initial.astype(np.float64), models(left, "server")
    velocity = np.zeros_like(model)
    for version in range(1, 20):
        velocity = momentum * velocity + problem.mean_slope(model)
        model = model - WORKLOAD.lr * velocity
        np.testing.assert_allclose(shown[version], model, rtol=0, atol=1e-5)


def test_data_centres_average_among_themselves_before_they_do_with_others() -> None:
    left, problem = solve(HiPS, Hyper(3, 2), workers=5, network=NETWORK, horizon=4.0)
    model, shown = problem.initial.astype(np.float64), models(left, "server")
    for version in range(1, 6):
        centres = []
        for ranks in ((0, 1, 2), (3, 4)):
            own = model
            for _ in range(2):
                own = np.mean([problem.after(own, rank, 3) for rank in ranks], axis=0)
            centres.append(own)
        model = 0.6 * centres[0] + 0.4 * centres[1]
        np.testing.assert_allclose(shown[version], model, rtol=0, atol=1e-5)


def test_the_wan_carries_one_model_each_way_for_a_data_centre() -> None:
    left, _ = solve(HiPS, Hyper(1, 4), workers=5, network=NETWORK, horizon=5.0)
    far = {"region@w4", "w4", "w5"}
    crossing = Counter(
        row["tag"] for row in left.messages if (row["source"] in far) != (row["target"] in far) and row["bytes"] > 2600
    )
    rounds = max(row["version"] for row in left.messages if row["target"] == "region@w4")
    assert crossing["change"] == rounds // 4 > 10 and abs(crossing["model"] - rounds // 4) <= 1
    assert set(crossing) == {"change", "model"}


def test_a_slow_data_centre_holds_up_no_other_if_it_need_not_be_waited_for() -> None:
    """Gradients are the same everywhere, so the model tells how many rounds of each data centre it holds."""
    same = Pushed(5, strength=0.1)
    left, _ = solve(
        HiPS, Hyper(asynchronous=True), workers=5, problem=same, network=NETWORK, speeds=(1, 1, 1, 8, 8), horizon=5.0
    )
    last = max(left.snapshots, key=lambda shot: shot.version)
    rounds = [same.direction[:3].sum(axis=0) / 5, same.direction[3:].sum(axis=0) / 5]
    held = np.linalg.lstsq(np.array(rounds).T, (same.initial - last.model) / WORKLOAD.lr, rcond=None)[0]
    np.testing.assert_allclose(held, np.round(held), atol=1e-2)
    assert held.sum() == pytest.approx(last.version, abs=0.01) and held[0] > 5 * held[1] > 50
