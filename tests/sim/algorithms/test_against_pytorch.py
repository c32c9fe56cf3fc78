"""Differential tests: given the same mini-batches, algorithms compute the same models as the installed PyTorch."""

import subprocess
import sys
from pathlib import Path
from typing import Any

import numpy as np
import pytest

from testbed.engines.sim.trial import trial
from testbed.node.algorithm_loader import find_algorithm
from testbed.spec.run import AlgorithmConfig, Workload
from testbed.workload.objective import Objective
from testbed.workload.partition.iid_sampling import BatchSampler
from tests.support.pytorch_reference import PERIOD, RANK, SETTINGS, STEPS, WARM_UP, WORKERS
from tests.support.timeout import TIMEOUT

pytestmark = pytest.mark.exhaustive

BATCH, SEED = 16, 1
Trajectories = dict[str, np.ndarray]


@pytest.fixture(scope="module")
def pytorch(tmp_path_factory: pytest.TempPathFactory) -> Trajectories:
    directory = tmp_path_factory.mktemp("pytorch")
    objective = Objective(Workload("digits", "mlp", BATCH, lr=0.1), WORKERS, SEED)
    streams = [BatchSampler(part, BATCH, SEED, rank) for rank, part in enumerate(objective.parts)]
    samples, data = np.array([[stream[step] for step in range(STEPS)] for stream in streams]), objective.data
    inputs = ((data.train_inputs[samples] / data.scale - data.mean) / data.std).astype(np.float32)
    labels = data.train_labels[samples].astype(np.int64)
    np.savez(directory / "inputs.npz", initial=objective.initial, inputs=inputs, labels=labels)
    command = [sys.executable, "-m", "tests.support.pytorch_reference", str(directory)]
    subprocess.run(command, cwd=Path(__file__).parents[3], check=True, timeout=TIMEOUT)
    return dict(np.load(directory / "models.npz"))


def assert_matches(expected: np.ndarray, name: str, settings: str, **hyper: Any) -> None:
    """Assert that each version differs from the expected one by less than 0.1% of its distance from the start."""
    kind = find_algorithm(AlgorithmConfig(name, name))
    workload = Workload("digits", "mlp", BATCH, **SETTINGS[settings])
    result = trial(kind, kind.Hyper(**hyper), workers=WORKERS, seed=SEED, horizon=2.5, workload=workload)
    models = {snapshot.version: snapshot.model for snapshot in result.snapshots}
    for version, model in enumerate(expected, start=1):
        error = np.linalg.norm(models[version] - model) / np.linalg.norm(model - result.objective.initial)
        assert error < 1e-3, f"version {version}"


@pytest.mark.parametrize("settings", SETTINGS)
@pytest.mark.parametrize("name", ["allreduce", "ssgd", "sharded_ssgd", "lb_bsp", "hips"])
def test_synchronous_algorithms_match_ddp(pytorch: Trajectories, name: str, settings: str) -> None:
    assert_matches(pytorch[f"ddp {settings}"], name, settings)


@pytest.mark.parametrize("settings", SETTINGS)
def test_powersgd_matches_the_hook(pytorch: Trajectories, settings: str) -> None:
    assert_matches(pytorch[f"powersgd {settings}"], "powersgd", settings, rank=RANK)


@pytest.mark.parametrize("settings", SETTINGS)
def test_post_local_sgd_matches(pytorch: Trajectories, settings: str) -> None:
    synchronised = [*range(WARM_UP), *range(WARM_UP + PERIOD - 1, STEPS, PERIOD)]
    hyper = {"synchronous_steps": WARM_UP, "local_steps": PERIOD, "outer_lr": 1.0, "outer_momentum": 0.0}
    assert_matches(pytorch[f"post-local {settings}"][synchronised], "diloco", settings, **hyper)
