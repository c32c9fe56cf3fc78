"""FedAvg's options on the simulator against Flower's strategies, over eight rounds with unequal sample counts."""

import os
import subprocess

import numpy as np
import pytest

from algorithms.fedavg import FedAvg, Hyper
from tests.support.orphans import ROOT
from tests.support.quadratic import Quadratic, get_models, solve

ATTACK = {"faulty": 2, "attack_scale": 4}
CASES = {
    "fedavg": ATTACK,
    "fedavgm": {"server_optimiser": "fedavgm", "server_lr": 0.7},
    **{name: {"server_optimiser": name} for name in ("fedadagrad", "fedadam", "fedyogi")},
    "median": {"aggregator": "median", **ATTACK},
    "trimmed_mean": {"aggregator": "trimmed_mean", "trim": 0.3, **ATTACK},
    "krum": {"aggregator": "krum", **ATTACK},
    "multi_krum": {"aggregator": "krum", "krum_keep": 4, **ATTACK},
    "clipping": {"dp_clip": 0.5},
}


@pytest.fixture(scope="module")
def problem():
    problem = Quadratic(8)
    problem.parts = [np.arange(10 + 3 * rank) for rank in range(8)]
    return problem


@pytest.fixture(scope="module")
def flower_models(problem, tmp_path_factory):
    inputs, outputs = (tmp_path_factory.mktemp("flower") / name for name in ("problem.npz", "models.npz"))
    samples = [len(part) for part in problem.parts]
    np.savez(inputs, initial=problem.initial, curvature=problem.curvature, optimum=problem.optimum, samples=samples)
    command = [ROOT / ".venv/flower/bin/python", ROOT / "tests/support/programs/flower_strategies.py", inputs, outputs]
    env = {**os.environ, "FLWR_TELEMETRY_ENABLED": "0"}
    result = subprocess.run(command, env=env, capture_output=True, text=True, timeout=300, check=False)
    assert result.returncode == 0, result.stderr[-3000:]
    return dict(np.load(outputs))


def train(problem, **hyper):
    models = get_models(solve(FedAvg, Hyper(3, **hyper), workers=8, problem=problem, horizon=1)[0], "server")
    return np.array([models[version] for version in range(1, 9)])


@pytest.mark.parametrize("name", CASES)
def test_matches_flower(problem, flower_models, name):
    np.testing.assert_allclose(train(problem, **CASES[name]), flower_models[name], rtol=0, atol=1e-4)
    assert np.abs(train(problem) - flower_models[name]).max() > 0.1


def test_noise_matches_flowers_local_dp(problem, flower_models):
    """Flower's standard deviation is sensitivity * sqrt(2 ln(1.25 / delta)) / epsilon. Both sides draw 4,550 values."""
    models = train(problem, dp_clip=0.5, dp_noise=2 * np.sqrt(2 * np.log(1.25e5)))
    assert np.diff(models, axis=0).std() == pytest.approx(np.diff(flower_models["noise"], axis=0).std(), rel=0.08)
