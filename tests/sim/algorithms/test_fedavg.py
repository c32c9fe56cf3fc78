"""Tests for FedAvg."""

import dataclasses

import numpy as np

from algorithms.fedavg import FedAvg
from algorithms.fedavg import Hyper as FedAvgHyper
from algorithms.ssgd import SSGD
from testbed.api import NoHyper
from testbed.spec.run import Workload
from testbed.workload.objective import Objective
from tests.support.server_runs import run_locally

WORKLOAD = Workload("digits", "mlp", batch_size=16, lr=0.1)


def build_objective(workers: int = 4, **overrides: object) -> Objective:
    return Objective(dataclasses.replace(WORKLOAD, **overrides), workers, seed=5)  # type: ignore[arg-type]


def test_reduces_to_ssgd_with_one_local_step() -> None:
    # 1,438 training samples over 2 workers: equal parts, so all weights are equal.
    fedavg = run_locally(FedAvg(FedAvgHyper(local_steps=1)), build_objective(workers=2), versions=15)
    ssgd = run_locally(SSGD(NoHyper()), build_objective(workers=2), versions=15)
    np.testing.assert_allclose(fedavg["server"].snapshots[14][1], ssgd["server"].snapshots[14][1], rtol=0, atol=1e-5)


def test_reduces_to_sgd_with_one_worker() -> None:
    reference = build_objective(workers=1)
    nodes = run_locally(FedAvg(FedAvgHyper(local_steps=4)), build_objective(workers=1), versions=3)
    expected, _ = reference.train(reference.initial, 0, 0, 12)
    np.testing.assert_allclose(nodes["server"].snapshots[2][1], expected, rtol=0, atol=1e-6)


def test_result_is_independent_of_arrival_order() -> None:
    algorithm = FedAvg(FedAvgHyper(local_steps=3))
    first = run_locally(algorithm, build_objective(), versions=5)["server"].snapshots[4][1]
    second = run_locally(algorithm, build_objective(), versions=5, order=[3, 1, 0, 2])["server"].snapshots[4][1]
    assert first.tobytes() == second.tobytes()


def test_resets_momentum_each_round() -> None:
    reference = build_objective(workers=1, momentum=0.9)
    expected = reference.initial
    for round in range(3):
        expected = reference.train(expected, 0, 4 * round * reference.workload.batch_size, 4)[0].copy()
    nodes = run_locally(FedAvg(FedAvgHyper(local_steps=4)), build_objective(workers=1, momentum=0.9), versions=3)
    np.testing.assert_allclose(nodes["server"].snapshots[2][1], expected, rtol=0, atol=1e-6)


def test_zero_local_steps_leave_model_unchanged() -> None:
    nodes = run_locally(FedAvg(FedAvgHyper(local_steps=0)), build_objective(), versions=2)
    np.testing.assert_allclose(nodes["server"].snapshots[1][1], build_objective().initial, rtol=0, atol=1e-7)


def test_weights_by_samples() -> None:
    reference = build_objective(workers=4)  # 1,438 samples
    sizes = [len(part) for part in reference.parts]
    assert sizes == [360, 360, 359, 359]
    trained = [reference.train(reference.initial, rank, 0, 5)[0].astype(np.float64) for rank in range(4)]
    expected = sum(size * model for size, model in zip(sizes, trained, strict=True)) / sum(sizes)
    nodes = run_locally(FedAvg(FedAvgHyper(local_steps=5)), build_objective(workers=4), versions=1)
    np.testing.assert_allclose(nodes["server"].snapshots[0][1], expected, rtol=0, atol=1e-6)


def test_client_sampling() -> None:
    nodes = run_locally(FedAvg(FedAvgHyper(local_steps=1, fraction=0.5)), build_objective(), versions=40)
    sampled: dict[int, list[str]] = {}
    for peer, tag, version in nodes["server"].sent:
        assert tag == "model"
        sampled.setdefault(version, []).append(peer)
    assert {len(peers) for version, peers in sampled.items() if version < 40} == {2}
    assert all(len(peers) == len(set(peers)) for peers in sampled.values())
    assert {peer for peers in sampled.values() for peer in peers} == {"w1", "w2", "w3", "w4"}
