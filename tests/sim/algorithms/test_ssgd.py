"""Tests for SSGD."""

import dataclasses

import numpy as np
import pytest

from algorithms.ssgd import SSGD
from testbed.api import NoHyper
from testbed.spec.run import Workload
from testbed.workload.objective import Objective
from tests.support.server_runs import run_locally

WORKLOAD = Workload("digits", "mlp", batch_size=16, lr=0.1)


def build_objective(workers: int = 4, **overrides: object) -> Objective:
    return Objective(dataclasses.replace(WORKLOAD, **overrides), workers, seed=5)  # type: ignore[arg-type]


def run_large_batch_sgd(workers: int, steps: int, momentum: float = 0.0) -> np.ndarray:
    """Run single-process SGD on the union of all mini-batches, with updates in float64."""
    reference = build_objective(workers)
    model = reference.initial.astype(np.float64)
    velocity = np.zeros_like(model)
    for step in range(steps):
        batch = np.concatenate([reference._batches[rank][step] for rank in range(workers)])
        gradient, _ = reference.compute_gradient(model.astype(np.float32), batch)
        velocity = momentum * velocity + gradient
        model -= WORKLOAD.lr * velocity
    return model


@pytest.mark.parametrize("momentum", [0.0, 0.9])
def test_matches_large_batch_sgd(momentum: float) -> None:
    nodes = run_locally(SSGD(NoHyper()), build_objective(momentum=momentum), versions=20)
    version, model = nodes["server"].snapshots[19]
    assert version == 20
    np.testing.assert_allclose(model, run_large_batch_sgd(4, 20, momentum), rtol=0, atol=2e-5)


def test_result_is_independent_of_arrival_order() -> None:
    first = run_locally(SSGD(NoHyper()), build_objective(), versions=5)["server"].snapshots[4][1]
    second = run_locally(SSGD(NoHyper()), build_objective(), versions=5, order=[3, 1, 0, 2])["server"].snapshots[4][1]
    assert first.tobytes() == second.tobytes()


def test_reduces_to_sgd_with_one_worker() -> None:
    reference = build_objective(workers=1)
    nodes = run_locally(SSGD(NoHyper()), build_objective(workers=1), versions=10)
    expected, _ = reference.train(reference.initial, 0, 0, 10)
    np.testing.assert_allclose(nodes["server"].snapshots[9][1], expected, rtol=0, atol=1e-6)


def test_weight_decay_is_applied_once() -> None:
    objective = build_objective()
    plain = run_locally(SSGD(NoHyper()), objective, versions=1)["server"].snapshots[0][1]
    decayed = run_locally(SSGD(NoHyper()), build_objective(weight_decay=0.5), versions=1)["server"].snapshots[0][1]
    np.testing.assert_allclose(plain - decayed, 0.1 * 0.5 * objective.initial, rtol=0, atol=1e-6)


def test_workers_echo_model_version() -> None:
    nodes = run_locally(SSGD(NoHyper()), build_objective(), versions=3)
    assert [version for _, _, version in nodes["w2"].sent[:3]] == [0, 1, 2]
