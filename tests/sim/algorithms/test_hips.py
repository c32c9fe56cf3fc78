"""Tests for HiPS."""

import dataclasses
from collections import Counter

import numpy as np
import pytest

from algorithms.hips import HiPS, Hyper
from testbed.network.model import Channel
from testbed.network.presets import two_racks
from tests.support.gossip import ConstantGradient
from tests.support.quadratic import WORKLOAD, Quadratic, get_models, solve

LINK = Channel(20e6, 0.010)
NETWORK = two_racks(5, Channel(1e9, 0.0001), (LINK, LINK))  # three and two workers


@pytest.mark.parametrize("momentum", [0.0, 0.5])
def test_reduces_to_ssgd(momentum: float) -> None:
    problem = Quadratic(5, dataclasses.replace(WORKLOAD, momentum=momentum))
    result, _ = solve(HiPS, Hyper(), workers=5, problem=problem, network=NETWORK, horizon=4.0)
    model, history = problem.initial.astype(np.float64), get_models(result, "server")
    velocity = np.zeros_like(model)
    for version in range(1, 20):
        velocity = momentum * velocity + problem.mean_grad(model)
        model = model - WORKLOAD.lr * velocity
        np.testing.assert_allclose(history[version], model, rtol=0, atol=1e-5)


def test_hierarchical_averaging_matches_reference() -> None:
    result, problem = solve(HiPS, Hyper(3, 2), workers=5, network=NETWORK, horizon=4.0)
    model, history = problem.initial.astype(np.float64), get_models(result, "server")
    for version in range(1, 6):
        centres = []
        for ranks in ((0, 1, 2), (3, 4)):
            local = model
            for _ in range(2):
                local = np.mean([problem.run_local_sgd(local, rank, 3) for rank in ranks], axis=0)
            centres.append(local)
        model = 0.6 * centres[0] + 0.4 * centres[1]
        np.testing.assert_allclose(history[version], model, rtol=0, atol=1e-5)


def test_wan_carries_one_model_per_region_and_direction() -> None:
    result, _ = solve(HiPS, Hyper(1, 4), workers=5, network=NETWORK, horizon=5.0)
    remote = {"region@w4", "w4", "w5"}
    wan_messages = Counter(
        row["tag"]
        for row in result.messages
        if (row["source"] in remote) != (row["target"] in remote) and row["bytes"] > 2600
    )
    rounds = max(row["version"] for row in result.messages if row["target"] == "region@w4")
    assert wan_messages["change"] == rounds // 4 > 10 and abs(wan_messages["model"] - rounds // 4) <= 1
    assert set(wan_messages) == {"change", "model"}


def test_asynchronous_mode_tolerates_slow_region() -> None:
    """With constant gradients, per-region update counts can be recovered from the model."""
    problem = ConstantGradient(5, strength=0.1)
    result, _ = solve(
        HiPS, Hyper(asynchronous=True), workers=5, problem=problem, network=NETWORK, speeds=(1, 1, 1, 8, 8), horizon=5.0
    )
    last = max(result.snapshots, key=lambda snapshot: snapshot.version)
    rounds = [problem.direction[:3].sum(axis=0) / 5, problem.direction[3:].sum(axis=0) / 5]
    counts = np.linalg.lstsq(np.array(rounds).T, (problem.initial - last.model) / WORKLOAD.lr, rcond=None)[0]
    np.testing.assert_allclose(counts, np.round(counts), atol=1e-2)
    assert counts.sum() == pytest.approx(last.version, abs=0.01) and counts[0] > 5 * counts[1] > 50
