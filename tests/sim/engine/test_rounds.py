"""Tests of round and sample limits."""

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
"""A run limited to three rounds. The slowest worker takes about 0.2 s per round."""


SAMPLES = small("asgd", horizon=Horizon(3600, 3600, 0.8, samples=1000))


def ends_after_a_thousand_samples(folder: RunFolder) -> None:
    """Assert that the run ended just after the step that reached 1,000 samples."""
    assert folder.failure is None, folder.failure
    spans = pd.read_parquet(folder.table("spans"))
    ends = spans[spans["phase"] == "compute"]["end"].sort_values().to_list()
    num_steps = -(-1000 // SAMPLES.workload.batch)
    end = pd.read_parquet(folder.table("links"))["time"].max()
    assert ends[num_steps - 1] < end < ends[num_steps - 1] + 0.1 < 100


def ends_after_three_rounds(folder: RunFolder) -> None:
    """Assert that the run ended within 0.1 s of the start of the fourth round."""
    assert folder.failure is None, folder.failure
    spans = pd.read_parquet(folder.table("spans"))
    starts = spans[spans["phase"] == "compute"].groupby("node")["start"]
    assert starts.size().to_list() == [4, 4, 4]
    end = pd.read_parquet(folder.table("links"))["time"].max()
    assert 0.005 < end - starts.max().min() < 0.1 < end < 10


def test_stops_at_round_limit(tmp_path: Path) -> None:
    run = small("diloco", hyper={"local_steps": 5}, horizon=ROUNDS.horizon, engine="sim")
    folder = RunFolder.of(tmp_path, run)
    SimEngine(lambda progress: None).run([(run, folder)])
    ends_after_three_rounds(folder)


def test_stops_at_sample_limit(tmp_path: Path) -> None:
    run = replace(SAMPLES, engine="sim")
    folder = RunFolder.of(tmp_path, run)
    SimEngine(lambda progress: None).run([(run, folder)])
    ends_after_a_thousand_samples(folder)


@pytest.mark.parametrize(("engine", "expected"), [("sim", 3), ("virtual", None)])
def test_background_traffic_disables_round_limit_in_emulation(engine: str, expected: int | None) -> None:
    sender = Traffic("w1", "w2", 1e6)
    assert replace(ROUNDS, engine=engine, traffic=(sender,)).last_round == expected
