"""Runs whose models are slow or hang, on a wall clock that they can advance."""

import json
from dataclasses import replace
from pathlib import Path

import pytest
import torch

from testbed.engines.registry import create_engine
from testbed.engines.scheduler import RunHandle
from testbed.record.progress import Progress
from testbed.record.run_dir import RunDir
from testbed.record.tables import read_rows
from testbed.spec.horizon import Horizon
from testbed.spec.run import RunSpec, TorchConfig, Workload
from testbed.workload.objective import Objective
from tests.support.small_runs import make_small_run

MODEL = """
import ctypes, os, time
from torch import nn

class Slow(nn.Sequential):
    steps = 0

    def __init__(self):
        super().__init__(nn.Flatten(), nn.Linear(64, 10), nn.BatchNorm1d(10))

    def forward(self, x):
        if self.training and len(x) == 37:
            Slow.steps += 1
            {step}
        return super().forward(x)

def spend(seconds):
    os.truncate({clock!r}, os.path.getsize({clock!r}) + seconds)

def hang():
    time.sleep(2)
    spend(7200)
    time.sleep(7200)

def hang_in_native_code():
    time.sleep(2)
    spend(7200)
    mutex = ctypes.create_string_buffer(64)
    for _ in range(2):
        ctypes.CDLL(None).pthread_mutex_lock(mutex)
"""
ENDLESS = Horizon(time=10_000, evaluate_every=0.5, target=0.99)


def make_slow_run(directory: Path, monkeypatch: pytest.MonkeyPatch, step: str, algorithm: str, **settings) -> RunSpec:
    """Build a run whose model executes `step` in each step. `spend` there advances the wall clock of all runs."""
    clock = directory / "clock"
    clock.touch()
    get_elapsed = RunHandle.elapsed.fget

    def add_spent_time(handle: RunHandle) -> float:
        spent = clock.stat().st_size
        return get_elapsed(handle) + spent - vars(handle).setdefault("spent_before", spent)

    monkeypatch.setattr(RunHandle, "elapsed", property(add_spent_time))
    (directory / "slow.py").write_text(MODEL.format(step=step, clock=str(clock)))
    workload = Workload("digits", f"{directory}/slow.py:Slow", 37, 0.1, save_model=True)
    settings.setdefault("horizon", ENDLESS)
    return make_small_run(algorithm, workload=workload, torch=TorchConfig(processes=1), **settings)


def execute(directory: Path, runs: list[RunSpec], kernel: Path | None, timeout: float) -> list[RunDir]:
    """Execute runs one after another."""
    work = [(run, RunDir.for_run(directory / "results", run)) for run in runs]
    create_engine(runs[0], lambda _: None, kernel, 1, timeout, keep_going=False).run(work)
    return [run_dir for _, run_dir in work]


def interrupt(directory: Path, run: RunSpec, kernel: Path | None) -> RunDir:
    """Execute a run, and press Ctrl-C once it has a score from 2 s or later."""

    def on_progress(progress: Progress) -> None:
        if progress.state == "training" and progress.scored >= 2:
            raise KeyboardInterrupt

    run = replace(run, horizon=replace(run.horizon, time=200))
    run_dir = RunDir.for_run(directory / "results", run)
    with pytest.raises(KeyboardInterrupt):
        create_engine(run, on_progress, kernel, 1, 600, keep_going=False).run([(run, run_dir)])
    return run_dir


def assert_keeps_curve_and_model(run: RunSpec, run_dir: RunDir) -> None:
    """Check that an unfinished run has a model from the end of its curve, which has that loss in plain PyTorch."""
    assert not run_dir.done
    rows = read_rows(run_dir.table_path("metrics"))
    info = json.loads((run_dir.path / "final_model.json").read_text())
    (row,) = (row for row in rows if all(row[key] == info[key] for key in ("node", "time", "version")))
    assert row["version"] > 0
    assert row["time"] in sorted({row["time"] for row in rows})[-2:]
    model = torch.nn.Sequential(torch.nn.Flatten(), torch.nn.Linear(64, 10), torch.nn.BatchNorm1d(10))
    model.load_state_dict(torch.load(run_dir.path / "final_model.pt"))
    inputs, labels = map(torch.tensor, Objective.from_run(run).reader.read_test_rows(slice(None)))
    loss = torch.nn.functional.cross_entropy(model.eval()(inputs), labels.long())
    assert loss.item() == pytest.approx(row["loss"], rel=1e-4)
