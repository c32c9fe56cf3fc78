"""Every verb of a node on both engines: over TCP in a guest, and on the flow model."""

from __future__ import annotations

import dataclasses
from pathlib import Path

import pandas as pd

from testbed.engines.sim.engine import SimEngine
from testbed.network.model import Tcp
from testbed.record.run_dir import RunFolder
from testbed.spec.horizon import Horizon
from testbed.spec.run import AlgorithmChoice, Failure, RunSpec
from tests.virtual.small import carry_out, small

HERE = Path(__file__).parent


def the_runs(engine: str) -> list[RunSpec]:
    run = small(engine=engine, horizon=Horizon(20, 5, 0.8))
    runs = run, dataclasses.replace(run, failures=(Failure("w3", 12.0),))
    choices = [
        AlgorithmChoice(name, f"{name}-{engine}", {}, str(HERE / f"{name}.py"))
        for name in ("sending_less", "every_verb")
    ]
    whole = [dataclasses.replace(one, algorithm=choice) for one, choice in zip(runs, choices, strict=True)]
    several = dataclasses.replace(choices[1], label=f"{choices[1].label}-4-streams")
    return [*whole, dataclasses.replace(whole[1], algorithm=several, tcp=Tcp(streams=4))]


def done(folder: RunFolder) -> list[str]:
    assert folder.failure is None, folder.failure
    notes = pd.read_parquet(folder.table("notes"))
    return sorted(notes[notes["name"] == "done"]["node"])


def test_over_tcp(kernel: Path, tmp_path: Path) -> None:
    folders, _ = carry_out(kernel, tmp_path, the_runs("virtual"))
    assert [done(folder) for folder in folders] == [["w1", "w2", "w3"]] * 3


def test_on_the_flow_model(tmp_path: Path) -> None:
    runs = [(run, RunFolder.of(tmp_path, run)) for run in the_runs("sim")]
    SimEngine(lambda progress: None).run(runs)
    assert [done(folder) for _, folder in runs] == [["w1", "w2", "w3"]] * 3
