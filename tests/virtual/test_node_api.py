"""Tests for the node API on the virtual and sim engines."""

import dataclasses
from pathlib import Path

import pandas as pd
import pytest

from testbed.engines.sim.engine import SimEngine
from testbed.network.model import Tcp
from testbed.record.run_dir import RunDir
from testbed.spec.horizon import Horizon
from testbed.spec.run import AlgorithmConfig, Failure, RunSpec
from tests.support.small_runs import make_small_run, run_virtual

SCENARIOS = Path(__file__).parent / "scenarios"


def build_runs(engine: str) -> list[RunSpec]:
    run = make_small_run(engine=engine, horizon=Horizon(20, 5, 0.8))
    runs = run, dataclasses.replace(run, failures=(Failure("w3", 12.0),))
    choices = [
        AlgorithmConfig(name, f"{name}-{engine}", {}, str(SCENARIOS / f"{name}.py"))
        for name in ("compressed_messages", "node_api")
    ]
    specs = [dataclasses.replace(spec, algorithm=choice) for spec, choice in zip(runs, choices, strict=True)]
    striped = dataclasses.replace(choices[1], label=f"{choices[1].label}-4-streams")
    return [*specs, dataclasses.replace(specs[1], algorithm=striped, tcp=Tcp(streams=4))]


def list_passed_workers(run_dir: RunDir) -> list[str]:
    assert run_dir.failure is None, run_dir.failure
    notes = pd.read_parquet(run_dir.table_path("notes"))
    return sorted(notes[notes["name"] == "done"]["node"])


@pytest.mark.slow
def test_virtual_engine(kernel: Path, tmp_path: Path) -> None:
    run_dirs, _ = run_virtual(kernel, tmp_path, build_runs("virtual"))
    assert [list_passed_workers(run_dir) for run_dir in run_dirs] == [["w1", "w2", "w3"]] * 3


def test_sim_engine(tmp_path: Path) -> None:
    runs = [(run, RunDir.for_run(tmp_path, run)) for run in build_runs("sim")]
    SimEngine(lambda progress: None).run(runs)
    assert [list_passed_workers(run_dir) for _, run_dir in runs] == [["w1", "w2", "w3"]] * 3
