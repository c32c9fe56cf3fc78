"""Tests of runs whose vectors stay on the GPU. The reference is the same run with its vectors on the host."""

from dataclasses import replace
from functools import partial
from pathlib import Path
from typing import Any

import pandas as pd
import pytest

from testbed.compute.final_model import FinalModel
from testbed.engines.sim.evaluator import Evaluator
from testbed.engines.sim.simulate import simulate
from testbed.network.model import Channel
from testbed.node.algorithm_loader import find_algorithm, make_algorithm
from testbed.spec.horizon import Horizon
from testbed.spec.run import AlgorithmConfig, Compute, Failure, RunSpec, Workload
from testbed.workload.objective import Objective
from tests.support.gpus import DEVICES, run_command, use_gpu
from tests.support.heterogeneous import NAMES, SETTINGS
from tests.support.small_runs import make_small_run, star
from tests.support.stand_in_gpu import use_stand_in_gpu

BATCH_SIZE = 4
WORKLOAD = Workload("digits", "softmax", BATCH_SIZE, 0.02, momentum=0.5, weight_decay=0.001)
FAILURES = (Failure("w2", 0.36, 0.08),)
SHORT_ROUNDS = {"streaming_diloco": {"local_steps": 4, "delay": 1}, "decoupled_diloco": {"local_steps": 4, "quorum": 2}}


def make_run(name: str, seconds: float, options: dict[str, Any] | None = None, **changes: Any) -> RunSpec:
    """Return a run of three workers, which take 20 steps per second, and two in a round."""
    hyper = dict(SETTINGS.get(name, {}))
    if getattr(find_algorithm(AlgorithmConfig(name, name)).Hyper, "local_steps", 0) > 2:
        hyper["local_steps"] = 2
    hyper |= SHORT_ROUNDS.get(name, {}) | (options or {})
    network = star(*[Channel(1e9, 0.001)] * 3)
    settings = {"network": network, "workload": WORKLOAD, "compute": Compute(0.05), "engine": "sim"} | changes
    return make_small_run(name, hyper=hyper, horizon=Horizon(seconds, 1, 0.9), **settings)


def compute_losses(run: RunSpec, folder: Path, *, on_device: bool) -> list[float]:
    objective = Objective(run.workload, 3, run.seed, device="cuda")
    if on_device:
        objective.keep_vectors_on_device()
    evaluator = Evaluator(run, objective, FinalModel(objective, folder, run.horizon.time))
    result = simulate(run, partial(make_algorithm, run.algorithm), objective, evaluator.add_snapshot)
    evaluator.evaluate_final_replicas(result.end_time, result.num_samples)
    return [row["loss"] for row in evaluator.evaluations.tables["metrics"]]


def assert_same_losses(run: RunSpec, device: str, folder: Path) -> None:
    with use_gpu(device):
        expected = compute_losses(run, folder, on_device=False)
        actual = compute_losses(run, folder, on_device=True)
    assert expected[-1] != expected[0]
    assert actual == pytest.approx(expected, rel=1e-6)  # norms round differently


@pytest.mark.slow
@pytest.mark.parametrize("name", NAMES)
@pytest.mark.parametrize("device", DEVICES)
def test_losses_equal_those_with_vectors_on_the_host(device: str, name: str, tmp_path: Path) -> None:
    assert_same_losses(make_run(name, 0.62, failures=FAILURES), device, tmp_path)


@pytest.mark.slow
@pytest.mark.parametrize(
    ("name", "options", "settings"),
    [
        ("fedavg", {"dp_clip": 0.1, "dp_noise": 0.1, "server_optimiser": "fedyogi"}, {"optimiser": "adamw"}),
        ("fedavg", {"faulty": 1, "attack": "noise", "aggregator": "median"}, {"optimiser": "adaptive_momentum"}),
        ("ssgd", {"faulty": 1, "aggregator": "trimmed_mean", "trim": 0.34}, {"clip": 0.1}),
        ("diloco", {"bits": 4}, {"optimiser": "nesterov"}),
        ("allreduce", {"bits": 8}, {"optimiser": "adam"}),
        ("allreduce", {}, {"optimiser": "rmsprop"}),
        ("fedavg", {}, {"optimiser": "rmsprop"}),
    ],
)
@pytest.mark.parametrize("device", DEVICES)
def test_options_and_other_optimisers(device: str, name: str, options: Any, settings: Any, tmp_path: Path) -> None:
    run = make_run(name, 0.62, options, failures=FAILURES, workload=replace(WORKLOAD, lr=0.002, **settings))
    assert_same_losses(run, device, tmp_path)


@pytest.mark.parametrize("name", ["nbsync", "netmax", "fedavg", "adpsgd", "ssgd", "diloco", "allreduce"])
def test_models_do_not_cross_to_the_host(name: str) -> None:
    run = make_run(name, 0.35)
    with use_stand_in_gpu() as gpu:
        objective = Objective(run.workload, 3, run.seed, device="cuda")
        objective.keep_vectors_on_device()
        gpu.num_transferred = 0
        samples = simulate(run, partial(make_algorithm, run.algorithm), objective, lambda _: None).num_samples
    steps = samples // BATCH_SIZE
    assert steps >= 12
    batch_values = gpu.num_pinned  # only batches come from pinned memory
    assert gpu.num_transferred - batch_values <= 0.2 * objective.dimension * steps


SMALL_GPU = """
import torch
from torch import nn
from testbed.workload.training import Training

def fail(objective):
    raise torch.OutOfMemoryError("CUDA out of memory")

def build():
    Training.keep_vectors_on_device = fail
    return nn.Sequential(nn.Flatten(), nn.Linear(64, 10))
"""
EXPERIMENT = """
network: {preset: star, workers: 2, links: {bandwidth: 100 Mbit/s, rtt: 2 ms}}
workload: {data: digits, model: ./net.py:build, batch_size: 16, lr: 0.1}
compute: {step: 50 ms}
algorithms: [ssgd]
torch: {device: cuda, processes: 2}
horizon: {time: 0.3 s, evaluate_every: 0.3 s, target: 90%}
"""


@pytest.mark.exhaustive
def test_run_that_does_not_fit_is_repeated_alone_and_then_with_vectors_on_the_host(tmp_path: Path) -> None:
    (tmp_path / "net.py").write_text(SMALL_GPU)
    (tmp_path / "x.yaml").write_text(EXPERIMENT)
    result = run_command(tmp_path, ["run", "x.yaml", "--engine", "sim"], {"CUDA_VISIBLE_DEVICES": "0"})
    assert result.returncode == 0, result.stderr
    first, second = (line for line in result.stderr.splitlines() if "the GPU's memory ran out" in line)
    assert "a GPU to itself" in first
    assert "in the host's memory" in second
    assert "failed" not in result.stderr
    (file,) = tmp_path.glob("results/**/metrics.parquet")
    losses = pd.read_parquet(file).loss
    assert losses.iloc[-1] < losses.iloc[0]


EXCLUSIVE_GPU = SMALL_GPU.replace(
    'torch.OutOfMemoryError("CUDA out of memory")',
    'RuntimeError("CUDA error: CUDA-capable device(s) is/are busy or unavailable")',
)


@pytest.mark.exhaustive
def test_run_on_an_occupied_gpu_is_repeated_alone_and_then_fails(tmp_path: Path) -> None:
    (tmp_path / "net.py").write_text(EXCLUSIVE_GPU)
    (tmp_path / "x.yaml").write_text(EXPERIMENT)
    result = run_command(tmp_path, ["run", "x.yaml", "--engine", "sim"], {"CUDA_VISIBLE_DEVICES": "0"})
    assert result.returncode == 1
    (warning,) = (line for line in result.stderr.splitlines() if "will start again" in line)
    assert "admits only one process" in warning and "a GPU to itself" in warning
    assert "busy or unavailable" in result.stdout + result.stderr
