"""`torch.threads` takes effect and repeats exactly, or is reported as ignored."""

from dataclasses import replace

import pandas as pd
import pytest
import yaml

from testbed.record.run_dir import RunDir
from testbed.runner.executor import LocalExecutor
from testbed.runner.loading import read_experiment
from testbed.runner.validation.settings_checks import check_threads
from testbed.spec.horizon import Horizon
from testbed.spec.run import TorchConfig, Workload
from testbed.spec.serialisation import deserialise, serialise
from tests.support.small_runs import make_small_run
from tests.support.timeout import TIMEOUT

MODEL = """
import torch

class Net(torch.nn.Linear):
    "Its gradient adds many values to the same elements, which PyTorch's threads do in any order by default."
    def __init__(self):
        super().__init__(64, 10)
        self.table = torch.nn.Parameter(torch.ones(3))
    def forward(self, x):
        if len(x) >= 16:
            print("threads:", torch.get_num_threads())
        scale = self.table[torch.arange(100_000) % 3] * torch.linspace(0, 2, 100_000)
        return super().forward(x.flatten(1)) * scale.mean()
"""


def test_only_several_threads_are_stored():
    assert "threads" not in serialise(TorchConfig())
    assert deserialise(TorchConfig, serialise(TorchConfig(threads=4))).threads == 4


@pytest.mark.parametrize(
    ("model", "device", "step", "kinds"),
    [
        ("resnet18", "cpu", "1 s", []),
        ("mlp", "cpu", "1 s", ["unused"]),
        ("resnet18", "cuda", "1 s", ["unused"]),
        ("resnet18", "cpu", "measured", ["unsupported"]),
    ],
)
def test_warns_unless_threads_only_speed_up_steps(tmp_path, model, device, step, kinds):
    experiment = {
        "network": {"preset": "star", "workers": 2, "links": {"bandwidth": "10 Mbit/s", "rtt": "40 ms"}},
        "workload": {"data": "digits", "model": model, "batch_size": 8, "lr": 0.1},
        "compute": {"step": step},
        "algorithms": ["ssgd"],
        "horizon": {"time": "10 s", "target": "90%"},
        "torch": {"threads": 2, "device": device},
    }
    (tmp_path / "x.yaml").write_text(yaml.safe_dump(experiment))
    assert [caveat.kind for caveat in check_threads(read_experiment(tmp_path / "x.yaml", "sim"))] == kinds


@pytest.mark.slow
def test_engines_and_processes_give_the_same_losses(kernel, tmp_path):
    (tmp_path / "net.py").write_text(MODEL)
    workload = Workload("digits", f"{tmp_path}/net.py:Net", 16, 0.1)
    base = make_small_run(workload=workload, horizon=Horizon(60, 0.05, 0.99, rounds=10))
    losses = []
    for engine, processes in (("sim", 1), ("sim", 2), ("virtual", 2)):
        run = replace(base, engine=engine, torch=TorchConfig(processes=processes, threads=2))
        run_dir = RunDir.for_run(tmp_path / f"{engine}-{processes}", run)
        assert LocalExecutor(kernel, 1, TIMEOUT).run([(run, run_dir)], lambda _: None, False) == 0, run_dir.failure
        assert {line[-1] for line in (run_dir.path / "output.log").read_text().splitlines()} == {"2"}
        losses.append(pd.read_parquet(run_dir.table_path("metrics")).sort_values("time")["loss"].tolist())
    assert losses[0] == losses[1] == losses[2]
