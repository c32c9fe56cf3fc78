"""Tests of simulated runs that use several compute processes."""

from collections import Counter
from dataclasses import replace
from pathlib import Path
from typing import Any

import pytest

from testbed.engines.inputs import describe_inputs
from testbed.engines.scheduler import get_num_compute_processes
from testbed.engines.sim import process
from testbed.engines.sim.startup.forkserver import MP_CONTEXT
from testbed.record.run_dir import RunDir
from testbed.record.tables import TABLES
from testbed.runner.events import Listener
from testbed.runner.executor import LocalExecutor, execute_batch
from testbed.spec.horizon import Horizon
from testbed.spec.run import AlgorithmConfig, Compute, TorchConfig, Workload
from testbed.system import resources
from tests.support.small_runs import make_small_run
from tests.support.timeout import TIMEOUT

pytestmark = pytest.mark.exhaustive

MODELS = """
import os, time, torch
from torch import nn

def count_calls():
    with open(os.path.dirname(__file__) + "/calls") as file:
        return sum(line.split()[0] == str(os.getpid()) for line in file)

def is_first():
    with open(os.path.dirname(__file__) + "/calls") as file:
        return file.readline().split()[0] == str(os.getpid())

class Slow(nn.Sequential):
    "Expensive without using the CPU. Logs the process and the mode of every call."
    def __init__(self):
        super().__init__(nn.Flatten(), nn.Linear(64, 16), nn.BatchNorm1d(16), nn.Dropout(0.2), nn.Linear(16, 10))
        with open(os.path.dirname(__file__) + "/expected") as file:
            self.expected = int(file.read())
    def forward(self, x):
        with open(os.path.dirname(__file__) + "/calls") as file:  # leave time for the expected processes to start
            is_complete = len({line.split()[0] for line in file} | {str(os.getpid())}) >= self.expected
        time.sleep(0.008 if is_complete else 0.3)
        with open(os.path.dirname(__file__) + "/calls", "a") as file:
            print(os.getpid(), self.training, file=file)
        return super().forward(x)

class Stateful(Slow):
    calls = 0
    def forward(self, x):
        self.calls += self.training
        return super().forward(x) * (1 + 1 / (1 + self.calls))

class Dying(Slow):
    "Kills a process that has started after the run's own, in the middle of a job."
    def forward(self, x):
        output = super().forward(x)
        if os.path.exists(__file__ + ".kill") and count_calls() == 10 and not is_first():
            os.remove(__file__ + ".kill")
            os.kill(os.getpid(), 9)
        return output
"""


def execute(folder: Path, model: str, algorithm: AlgorithmConfig, processes: int, **horizon: Any) -> tuple[Any, ...]:
    """Return the tables of a run, and the number of training and evaluation calls of each process."""
    (folder / "net.py").write_text(MODELS)
    run = replace(
        make_small_run("fedavg", engine="sim"), algorithm=algorithm, torch=TorchConfig(processes=processes),
        workload=Workload("digits", f"{folder}/net.py:{model}", 8, 0.01, optimiser="adam"), compute=Compute(0.02),
        horizon=Horizon(2, 0.5, 0.99, **horizon),
    )  # fmt: skip
    run_dir = RunDir.for_run(folder / str(processes), run)
    (folder / "calls").write_text("")
    (folder / "expected").write_text(str(processes))
    describe_inputs(run)  # inspects the model in another process, whose calls must not count
    (folder / "calls").write_text("")
    assert execute_batch([(run, run_dir)], LocalExecutor(None, None, TIMEOUT), Listener()) == 0, run_dir.failure
    calls = [line.split() for line in (folder / "calls").read_text().splitlines()]
    tables = {name: run_dir.table_path(name).read_bytes() for name in TABLES}
    return tables, *(Counter(pid for pid, training in calls if training == mode) for mode in ("True", "False"))


ADPSGD = AlgorithmConfig("adpsgd", "adpsgd")
DILOCO = AlgorithmConfig("diloco", "diloco", {"local_steps": 3})
"""Its workers keep the state of their optimisers between jobs."""


@pytest.mark.parametrize("algorithm", [ADPSGD, DILOCO], ids=lambda algorithm: algorithm.name)
def test_results_do_not_depend_on_the_number_of_processes(tmp_path: Path, algorithm: AlgorithmConfig) -> None:
    alone, steps_alone, _ = execute(tmp_path, "Slow", algorithm, 1, score="workers", evaluation="adaptive")
    tables, steps, evaluations = execute(tmp_path, "Slow", algorithm, 3, score="workers", evaluation="adaptive")
    assert tables == alone
    assert len(steps_alone) == 1 and len(steps) == 3 and min(steps.values()) > 5
    evaluators = [pid for pid, count in evaluations.items() if count > 1]  # every process probes the model once
    assert len(evaluators) > 1 or algorithm is DILOCO
    assert not [pid for pid in steps if Path("/proc", pid).exists()]


def test_model_with_hidden_state_stays_in_one_process(tmp_path: Path) -> None:
    assert execute(tmp_path, "Stateful", ADPSGD, 2)[0] == execute(tmp_path, "Stateful", ADPSGD, 1)[0]


def test_run_survives_the_loss_of_a_process(tmp_path: Path, caplog: pytest.LogCaptureFixture) -> None:
    alone, *_ = execute(tmp_path, "Dying", ADPSGD, 1)
    (tmp_path / "net.py.kill").touch()
    assert execute(tmp_path, "Dying", ADPSGD, 2)[0] == alone
    assert not (tmp_path / "net.py.kill").exists()
    (warning,) = caplog.messages
    assert "lower torch.processes" in warning


def test_processes_start_only_if_they_fit_in_memory(monkeypatch: pytest.MonkeyPatch) -> None:
    reader, writer = MP_CONTEXT.Pipe(duplex=False)
    writer.send(1)
    allocation = process.Allocation(0, 2, grants=reader)
    monkeypatch.setattr(process, "get_free_memory", lambda: 1_000_000)
    assert allocation.acquire(0) == []
    monkeypatch.setattr(process, "get_free_memory", lambda: 10**12)
    assert allocation.acquire(0) == [1]


@pytest.mark.parametrize(
    ("membership", "files"),
    [
        ("0::/slurm/job/step", {
            "slurm/job/cpu.max": "250000 100000", "slurm/job/step/cpu.max": "max 100000",
            "slurm/job/memory.max": "90000000", "slurm/job/memory.current": "70000000",
            "slurm/job/memory.stat": "anon 1\ninactive_file 10000000", "slurm/job/step/memory.max": "max",
            "slurm/job/step/memory.current": "1",
        }),
        ("4:memory:/job\n2:cpu,cpuacct:/docker/abc\n0::/", {  # the container's CPU cgroup is mounted as the root
            "cpu/cpu.cfs_quota_us": "300000", "cpu/cpu.cfs_period_us": "100000",
            "memory/job/memory.limit_in_bytes": "50000000", "memory/job/memory.usage_in_bytes": "20000000",
        }),
    ],
    ids=["v2", "v1"],
)  # fmt: skip
def test_cgroup_limits_apply(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, membership: str, files: dict[str, str]
) -> None:
    for name, text in (files | {"membership": membership}).items():
        (tmp_path / name).parent.mkdir(parents=True, exist_ok=True)
        (tmp_path / name).write_text(f"{text}\n")
    monkeypatch.setattr(resources, "_CGROUP", tmp_path)
    monkeypatch.setattr(resources, "_MEMBERSHIP", tmp_path / "membership")
    monkeypatch.setattr("os.sched_getaffinity", lambda _: set(range(64)))
    assert (resources.count_cpus(), resources.get_free_memory()) == (3, 30_000_000)
    assert get_num_compute_processes(TorchConfig()) == 1
    assert get_num_compute_processes(TorchConfig(processes=5)) == 5
