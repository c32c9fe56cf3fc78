"""Runs that end after a number of rounds, or of samples."""

from __future__ import annotations

from dataclasses import replace
from pathlib import Path

import pandas as pd
import pytest

from testbed.engines.sim.engine import SimEngine
from testbed.network.traffic import Traffic
from testbed.record.run_dir import RunFolder
from testbed.spec.horizon import Horizon
from tests.virtual.small import small

ROUNDS = small("diloco", hyper={"local_steps": 5}, horizon=Horizon(3600, 3600, 0.8, rounds=3))
"""The slowest worker takes some 0.2 s for five steps."""


SAMPLES = small("asgd", horizon=Horizon(3600, 3600, 0.8, samples=1000))


def ends_after_a_thousand_samples(folder: RunFolder) -> None:
    """Steps that are over by the end have 1,000 samples, and without the last of them there were fewer."""
    assert folder.failure is None, folder.failure
    spans = pd.read_parquet(folder.table("spans"))
    ends = spans[spans["phase"] == "compute"]["end"].sort_values().to_list()
    needed = -(-1000 // SAMPLES.workload.batch)
    end = pd.read_parquet(folder.table("links"))["time"].max()
    assert ends[needed - 1] < end < ends[needed - 1] + 0.1 < 100


def ends_after_three_rounds(folder: RunFolder) -> None:
    """Everybody has begun to train a fourth time, and the end follows within a tenth of a second."""
    assert folder.failure is None, folder.failure
    spans = pd.read_parquet(folder.table("spans"))
    starts = spans[spans["phase"] == "compute"].groupby("node")["start"]
    assert starts.size().to_list() == [4, 4, 4]
    end = pd.read_parquet(folder.table("links"))["time"].max()
    assert 0.005 < end - starts.max().min() < 0.1 < end < 10


def test_a_simulated_run_ends_after_its_last_round(tmp_path: Path) -> None:
    run = small("diloco", hyper={"local_steps": 5}, horizon=ROUNDS.horizon, engine="sim")
    folder = RunFolder.of(tmp_path, run)
    SimEngine(lambda progress: None).run([(run, folder)])
    ends_after_three_rounds(folder)


def test_a_simulated_run_ends_after_its_last_sample(tmp_path: Path) -> None:
    run = replace(SAMPLES, engine="sim")
    folder = RunFolder.of(tmp_path, run)
    SimEngine(lambda progress: None).run([(run, folder)])
    ends_after_a_thousand_samples(folder)


@pytest.mark.parametrize(("engine", "last"), [("sim", 3), ("virtual", None)])
def test_other_traffic_keeps_an_emulation_going(engine: str, last: int | None) -> None:
    sender = Traffic("w1", "w2", 1e6)
    assert replace(ROUNDS, engine=engine, traffic=(sender,)).last_round == last
