"""Tests for FedProx, FedNova, SCAFFOLD and FedBuff with non-IID data and heterogeneous workers."""

import dataclasses

import numpy as np
import pytest

from algorithms.fedavg import FedAvg
from algorithms.fedavg import Hyper as FedAvgHyper
from algorithms.fedbuff import FedBuff
from algorithms.fedbuff import Hyper as FedBuffHyper
from algorithms.fedprox import FedProx
from algorithms.fedprox import Hyper as FedProxHyper
from algorithms.scaffold import SCAFFOLD
from algorithms.scaffold import Hyper as ScaffoldHyper
from testbed.api import Algorithm
from tests.support.gossip import ConstantGradient
from tests.support.quadratic import WORKLOAD, Quadratic, Reference, get_models, get_notes, solve

LR, SPEEDS = 0.2, (1.0, 1.0, 2.0, 5.0)


def build_problem(**overrides: float) -> Quadratic:
    return Quadratic(4, dataclasses.replace(WORKLOAD, lr=LR, **overrides), curvature=(0.5, 1.5))


def solve_fixed_point(weights: Reference) -> Reference:
    """Solve mean_i w_i (b_i - x) = 0 for x."""
    return (weights * build_problem().optimum).sum(axis=0) / weights.sum(axis=0)


def compute_progress(steps: list[int], rate: float = LR) -> Reference:
    """Return the fraction of the distance to its local optimum that each worker covers in a round."""
    progress: Reference = 1 - (1 - rate * build_problem().curvature) ** np.array(steps)[:, None]
    return progress


def run_to_convergence(
    cls: type[Algorithm], hyper: object, speeds: tuple[float, ...] = (), seconds: float = 16.0
) -> Reference:
    result, _ = solve(cls, hyper, problem=build_problem(), speeds=speeds, horizon=seconds)
    history = get_models(result, "server")
    return history[max(history)].astype(np.float64)


def test_fedprox_reduces_to_fedavg() -> None:
    result, _ = solve(FedProx, FedProxHyper(3, proximal=0.0, partial=False), speeds=SPEEDS)
    baseline, _ = solve(FedAvg, FedAvgHyper(3), speeds=SPEEDS)
    for version in (1, 2, 10):
        np.testing.assert_allclose(
            get_models(result, "server")[version], get_models(baseline, "server")[version], atol=1e-5
        )


def test_stragglers_take_fewer_steps() -> None:
    result, _ = solve(FedProx, FedProxHyper(10), speeds=SPEEDS)
    step_counts = [get_notes(result, "steps", f"w{rank + 1}") for rank in range(4)]
    assert [c_i[0] for c_i in step_counts] == [10] * 4
    assert [set(c_i[1:]) for c_i in step_counts] == [{10}, {10}, {5}, {2}]


def test_fednova_reduces_objective_inconsistency() -> None:
    """With 10, 10, 5 and 2 steps, a worker's weight is its progress per round, or per step under FedNova."""
    step_counts = [10, 10, 5, 2]
    biased, normalised = compute_progress(step_counts), compute_progress(step_counts) / np.array(step_counts)[:, None]
    plain = FedProxHyper(10, proximal=0.0)
    np.testing.assert_allclose(run_to_convergence(FedProx, plain, SPEEDS), solve_fixed_point(biased), atol=2e-4)
    nova = dataclasses.replace(plain, normalise=True)
    np.testing.assert_allclose(run_to_convergence(FedProx, nova, SPEEDS), solve_fixed_point(normalised), atol=2e-4)
    error = [
        np.mean((solve_fixed_point(weights) - solve_fixed_point(build_problem().curvature)) ** 2)
        for weights in (normalised, biased)
    ]
    assert error[0] < error[1]


@pytest.mark.parametrize(("momentum", "proximal", "factor"), [
    (0.0, 0.0, 3.0),
    (0.5, 0.0, 1 + 1.5 + 1.75),  # v = m v + 1
    (0.0, 0.5, 1 + 0.9 + 0.81),  # a = (1 - lr rho) a + 1
])  # fmt: skip
def test_fednova_normalisation_factor(momentum: float, proximal: float, factor: float) -> None:
    """Two workers with constant gradients take three steps and one step."""
    problem = ConstantGradient(2, strength=0.1)
    problem.workload = dataclasses.replace(WORKLOAD, lr=LR, momentum=momentum)
    hyper = FedProxHyper(3, proximal, normalise=True)
    result, _ = solve(FedProx, hyper, workers=2, problem=problem, speeds=(1.0, 3.0), horizon=3.0)
    first, second, third = (get_models(result, "server")[version] for version in (1, 2, 3))
    np.testing.assert_allclose(problem.initial - first, LR * factor * problem.direction.mean(axis=0), atol=1e-5)
    for before, after in ((first, second), (second, third)):
        displacement = LR * (factor + 1) / 2 * problem.direction.mean(axis=0)
        np.testing.assert_allclose(before - after, displacement, atol=1e-5)


@pytest.mark.parametrize("momentum", [0.0, 0.5])
def test_scaffold_corrects_client_drift(momentum: float) -> None:
    optimum = solve_fixed_point(build_problem().curvature)
    np.testing.assert_allclose(run_to_convergence(SCAFFOLD, ScaffoldHyper(5, momentum=momentum)), optimum, atol=2e-4)
    assert np.abs(run_to_convergence(FedAvg, FedAvgHyper(5)) - optimum).max() > 0.1


def test_fedavg_m_fixed_point() -> None:
    """With G = 0, a local step is one with the rate (1 - m) lr."""
    model = run_to_convergence(SCAFFOLD, ScaffoldHyper(5, control=False, momentum=0.75))
    np.testing.assert_allclose(model, solve_fixed_point(compute_progress([5] * 4, LR / 4)), atol=2e-4)


def test_scaffold_first_two_rounds() -> None:
    """The first correction is the global minus the local mean gradient of round 1."""
    result, problem = solve(SCAFFOLD, ScaffoldHyper(3), problem=build_problem())
    history, start = get_models(result, "server"), build_problem().initial.astype(np.float64)
    trained = np.array([problem.run_local_sgd(start, rank, 3) for rank in range(4)])
    np.testing.assert_allclose(history[1], trained.mean(axis=0), atol=1e-5)
    c_i = (start - trained) / (3 * LR)
    corrected = np.tile(trained.mean(axis=0), (4, 1))
    for _ in range(3):
        grads = np.array([problem.exact_grad(model, rank) for rank, model in enumerate(corrected)])
        corrected = corrected - LR * (grads - c_i + c_i.mean(axis=0))
    np.testing.assert_allclose(history[2], corrected.mean(axis=0), atol=1e-5)


def test_fedbuff_weights_buffered_updates_by_staleness() -> None:
    """With constant gradients, an update depends only on the worker and its step count."""
    problem = ConstantGradient(4, strength=0.1)
    result, _ = solve(FedBuff, FedBuffHyper(3, buffer=3, server_lr=0.5), problem=problem, speeds=(1.0, 1.3, 1.7, 9.1))
    updates = [row for row in result.notes if row["name"] == "staleness"]
    assert {0, 1} < {row["value"] for row in updates}
    model, history = problem.initial.astype(np.float64), get_models(result, "server")
    for version in range(1, 30):
        for row in updates[3 * version - 3 : 3 * version]:
            delta = 3 * WORKLOAD.lr * problem.direction[int(row["peer"][1:]) - 1]
            model = model - 0.5 / 3 * delta / np.sqrt(1 + row["value"])
        np.testing.assert_allclose(history[version], model, atol=1e-4)
