"""Tests of training on a GPU. They run on a stand-in device, and also on a real GPU if there is one."""

import os
from collections.abc import Iterator
from dataclasses import replace
from pathlib import Path

import numpy as np
import pytest
import torch

from testbed.compute.snapshot import Snapshot, evaluate
from testbed.engines.preflight import require_workload
from testbed.errors import UserError
from testbed.runner.cluster.fingerprint import Scope, compute_fingerprint
from testbed.runner.loading import read_experiment
from testbed.spec.metric import MetricConfig
from testbed.spec.run import TorchConfig, Workload
from testbed.workload.checks import check_on_device, check_workload
from testbed.workload.objective import Objective
from testbed.workload.optimiser import Optimiser
from tests.support.gpus import DEVICES, needs_gpu, run_command, use_gpu
from tests.support.small_runs import make_small_run
from tests.support.stand_in_gpu import use_stand_in_gpu

CODE = """
import os, time, torch
from torch import nn

class Recurrent(nn.Module):
    def __init__(self):
        super().__init__()
        self.rnn, self.norm, self.head = nn.GRU(8, 12, batch_first=True), nn.BatchNorm1d(12), nn.Linear(12, 10)
    def start(self, x):
        return torch.zeros(1, len(x), 12, device=x.device)
    def forward(self, x):
        self.rnn.flatten_parameters()
        return self.head(self.norm(self.rnn(x[:, 0], self.start(x))[0][:, -1]))

class GpuOnly(Recurrent):
    def start(self, x):
        return torch.zeros(1, len(x), 12).to("cuda")

class CpuOnly(Recurrent):
    def start(self, x):
        return torch.zeros(1, len(x), 12)

class Logging(GpuOnly):
    def forward(self, x):
        time.sleep(0.01)
        with open(os.environ["GPU_LOG"], "a") as file:
            print(os.environ["CUDA_VISIBLE_DEVICES"], file=file)
        return super().forward(x)

class Weighted(nn.CrossEntropyLoss):
    def __init__(self):
        super().__init__(weight=torch.arange(1.0, 11.0))

weighted = Weighted()

def hits(outputs, targets):
    return (outputs.numpy().argmax(1) == targets.numpy()).mean()

class Lazy(nn.Sequential):
    def __init__(self):
        super().__init__(nn.Flatten(), nn.LazyLinear(10))
"""


@pytest.fixture(params=DEVICES)
def gpu(request: pytest.FixtureRequest) -> Iterator[None]:
    with use_gpu(request.param):
        yield


@pytest.fixture
def code(tmp_path: Path) -> Path:
    (tmp_path / "net.py").write_text(CODE)
    return tmp_path / "net.py"


def test_stand_in_rejects_what_a_gpu_rejects() -> None:
    with use_stand_in_gpu():
        tensor = torch.ones(2).to("cuda") * 2
        with pytest.raises(RuntimeError, match="same device"):
            tensor + torch.ones(2)
        with pytest.raises(TypeError):
            tensor.numpy()
        assert tensor.cpu().numpy().tolist() == [2, 2]


@pytest.mark.usefixtures("gpu")
@pytest.mark.parametrize(
    ("model", "loss"), [("Recurrent", ""), ("Recurrent", "Weighted"), ("Recurrent", "weighted"), ("cnn", "")]
)
def test_training_and_evaluation_match_the_cpu(code: Path, model: str, loss: str) -> None:
    metrics = MetricConfig("hits", f"{code}:hits"), MetricConfig("auc")
    model, loss = model if model.islower() else f"{code}:{model}", loss and f"{code}:{loss}"
    workload, results = Workload("digits", model, 16, 0.1, loss=loss, metrics=metrics), []
    for device in ("cpu", "cuda"):
        objective = Objective(workload, 2, 1, device=device)
        trained, _ = objective.train(objective.initial, 0, 0, 5)
        *_, row = evaluate(objective, Snapshot("w1", 0, 1, 0, trained))
        assert row is not None and row.metrics["hits"] == pytest.approx(row.accuracy)
        assert all(value.device.type == "cpu" for value in objective.export_state(trained).values())
        results.append((trained - objective.initial, row.loss))
    (expected, expected_loss), (update, actual_loss) = results
    assert np.linalg.norm(update - expected) < 0.02 * np.linalg.norm(expected)  # TF32 has ten bits of precision
    assert actual_loss == pytest.approx(expected_loss, rel=0.01)


@pytest.mark.usefixtures("gpu")
@pytest.mark.parametrize(("name", "momentum"), [("sgd", 0.9), ("adam", 0), ("adamw", 0)])
def test_steps_on_the_device_match_single_steps(name: str, momentum: float) -> None:
    workload = Workload("digits", "mlp", 16, 0.001, optimiser=name, momentum=momentum, weight_decay=0.01)
    objective = Objective(workload, 2, 1, device="cuda")
    models = []
    for steps in (1, 10):
        model, optimiser = objective.initial, Optimiser(workload)
        for first in range(0, 20, steps):
            model, _ = objective.train(model, 0, 16 * first, steps, optimiser=optimiser)
        models.append(model)
    np.testing.assert_allclose(*models, rtol=0, atol=1e-5)


@pytest.mark.usefixtures("gpu")
@pytest.mark.parametrize(("model", "works", "fails"), [("GpuOnly", "cuda", "cpu"), ("CpuOnly", "cpu", "cuda")])
def test_dry_run_uses_the_device_of_the_run(code: Path, model: str, works: str, fails: str, monkeypatch) -> None:
    # The stand-in exists only in this process.
    monkeypatch.setattr("testbed.workload.dry_run.call_model_code", lambda names, call, timeout: call())
    workload = Workload("digits", f"{code}:{model}", 16, 0.1)
    assert check_workload(workload) is None
    assert check_on_device(workload, works) == ""
    assert check_on_device(workload, fails).startswith(f'workload.model: fails on the device "{fails}": ')


@pytest.mark.slow
def test_generator_is_seeded_before_the_first_model_is_built(code: Path) -> None:
    with use_stand_in_gpu() as device:
        Objective(Workload("digits", f"{code}:Lazy", 16, 0.1), 2, 77, device="cuda")
    assert 77 in device.seeds


@needs_gpu
def test_lazy_layers_follow_the_seed(code: Path) -> None:
    workload = Workload("digits", f"{code}:Lazy", 16, 0.1)
    first, second, other = (Objective(workload, 2, seed, device="cuda").initial for seed in (1, 1, 2))
    assert np.array_equal(first, second) and not np.array_equal(first, other)


@pytest.mark.exhaustive
@pytest.mark.skipif(torch.cuda.is_available(), reason="requires a machine without a GPU")
def test_client_of_a_cluster_needs_no_gpu() -> None:
    run = replace(make_small_run("fedavg", engine="sim"), torch=TorchConfig("cuda"))
    require_workload([run], check_device=False)
    with pytest.raises(UserError, match="is not available"):
        require_workload([run])
    fingerprint = compute_fingerprint(Scope.from_runs([run]), None)
    assert fingerprint["torch"] == torch.__version__.partition("+")[0]
    assert not [key for key in fingerprint if key.endswith(("numerics digest", "arithmetic"))]


@pytest.mark.exhaustive
@pytest.mark.parametrize("engine", ["sim", "virtual"])
@pytest.mark.parametrize("is_real", [False, pytest.param(True, marks=needs_gpu)], ids=["stand-in", "real"])
def test_command_uses_every_gpu(code: Path, engine: str, is_real: bool) -> None:
    folder = code.parent
    (folder / "x.yaml").write_text(
        "network: {preset: star, workers: 4, links: {bandwidth: 100 Mbit/s, rtt: 2 ms}}\n"
        "workload: {data: digits, model: ./net.py:Logging, batch_size: 16, lr: 0.1}\n"
        "compute: {step: 20 ms}\nalgorithms: [adpsgd]\ntorch: {device: cuda}\n"
        "horizon: {time: 1.2 s, evaluate_every: 0.6 s, target: 90%}\n"
    )
    gpus = os.environ.get("CUDA_VISIBLE_DEVICES", "0,1").split(",")[: min(2, torch.cuda.device_count())]
    gpus = gpus if is_real else ["3", "5"]
    variables = {"CUDA_VISIBLE_DEVICES": ",".join(gpus), "GPU_LOG": f"{folder}/log"}
    result = run_command(folder, ["run", "x.yaml", "--engine", engine], variables, is_real=is_real)
    assert result.returncode == 0, result.stderr
    assert {line for line in (folder / "log").read_text().split() if "," not in line} == set(gpus)


def test_measured_steps_require_the_cpu(tmp_path: Path) -> None:
    (file := tmp_path / "x.yaml").write_text(
        "network: {preset: star, workers: 2, links: {bandwidth: 100 Mbit/s, rtt: 2 ms}}\n"
        "workload: {data: digits, model: mlp, batch_size: 16, lr: 0.1}\ncompute: {step: measured}\n"
        "algorithms: [fedavg]\ntorch: {device: cuda}\nhorizon: {time: 1 s, evaluate_every: 1 s, target: 90%}\n"
    )
    with pytest.raises(UserError, match=r"compute\.step: measured steps are CPU times"):
        read_experiment(file, None)
