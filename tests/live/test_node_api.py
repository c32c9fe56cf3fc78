"""Tests of the compression API on the live engine."""

import dataclasses
from pathlib import Path

import pandas as pd

from testbed.spec.horizon import Horizon
from testbed.spec.run import AlgorithmConfig
from tests.support.live_run import execute_run, make_run

ALGORITHM_FILE = Path(__file__).parents[1] / "virtual" / "scenarios" / "compressed_messages.py"


def test_compressed_messages_round_trip(tmp_path: Path) -> None:
    choice = AlgorithmConfig("compressed_messages", "compressed_messages", {}, str(ALGORITHM_FILE))
    folder = execute_run(tmp_path, dataclasses.replace(make_run(horizon=Horizon(8, 8, 0.8)), algorithm=choice))
    assert folder.failure is None, folder.failure
    notes = pd.read_parquet(folder.table_path("notes"))
    assert sorted(notes[notes["name"] == "done"]["node"]) == ["w1", "w2"]
