"""SplitFed: its arithmetic, step time and traffic."""

import numpy as np
import pytest

from testbed.spec.run import Workload
from tests.sim.algorithms.test_pipeline import GOODPUT, build_star, get_step_time, train
from tests.support.quadratic import get_models, solve_builtin


def test_separate_server_halves_equal_fedavg():
    workload = Workload("digits", "mlp", 16, 0.1, momentum=0.9, weight_decay=0.01)
    expected, models = (
        get_models(train(name, {"local_steps": 3}, workload=workload), "server") for name in ("fedavg", "splitfed")
    )
    np.testing.assert_allclose(models[4], expected[4], atol=1e-6)


def test_shared_server_half_is_updated_by_each_client_in_turn():
    hyper = {"layers": 2, "activation_bytes": 4, "local_steps": 1, "shared_server": True}
    result, problem = solve_builtin("splitfed", hyper, workers=2, speeds=(2, 1), horizon=0.3)
    local = [problem.run_local_sgd(problem.initial, rank, 1) for rank in range(2)]
    in_turn = problem.run_local_sgd(local[1], 0, 1)  # the faster client arrives first
    expected = np.concatenate([np.mean(local, axis=0)[:325], in_turn[325:]])
    np.testing.assert_allclose(get_models(result, "server")[1], expected, atol=1e-6)


def test_step_costs_a_round_trip_and_two_activations():
    """The client computes a quarter of the model at half speed, and the server the rest at three times full speed."""
    hyper = {"layers": 4, "activation_bytes": 50_000, "local_steps": 5, "server_speedup": 3}
    network = build_star(1, 1e8, 1e-3)
    result, _ = solve_builtin("splitfed", hyper, workers=1, speeds=(2,), step=0.2, network=network, horizon=6)
    step = 0.2 * (2 / 4 + 3 / 4 / 3) + 2e-3 + 2 * 16 * 50_000 / (1e8 * GOODPUT)
    assert get_step_time(result) == pytest.approx(5 * step + 2e-3, rel=0.05)
    assert {row["bytes"] - 48 for row in result.messages if row["tag"] in ("trained", "model")} == {4 * 650 // 4}
