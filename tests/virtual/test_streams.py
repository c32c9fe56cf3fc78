"""Tests for parallel TCP streams on loss-limited links."""

import dataclasses
import json
from pathlib import Path

import pandas as pd
import pytest

from testbed.network.model import Channel, Tcp
from testbed.record.run_dir import RunDir
from testbed.workload.layout import get_model_bytes
from tests.support.small_runs import make_scenario_run, run_virtual, star

pytestmark = pytest.mark.exhaustive

LOSSY = star(*[Channel(500e6, 0.005, loss=0.001)] * 2)
"""Network with a 20 ms RTT and 0.2% loss between workers: a window of sqrt(1.5 / 0.002) segments, or 16 Mbit/s."""
NUM_MESSAGES = 40
"""Each message has few losses, so the speedup over only five ranges from 2.2 to 4.6."""


@pytest.fixture(scope="module")
def finished_runs(kernel: Path, tmp_path_factory: pytest.TempPathFactory) -> dict[int, RunDir]:
    """Runs with 10 MB messages at 10 s intervals, by number of streams."""
    run = make_scenario_run("periodic_bulk", 10 * NUM_MESSAGES + 40, {"count": NUM_MESSAGES}, network=LOSSY)
    run = dataclasses.replace(
        run,
        workload=dataclasses.replace(run.workload, payload=5 * get_model_bytes(run.workload.model, run.workload.data)),
    )
    runs = [
        dataclasses.replace(
            run, tcp=Tcp(streams=count), algorithm=dataclasses.replace(run.algorithm, label=f"bulk-{count}")
        )
        for count in (1, 4)
    ]
    run_dirs, _ = run_virtual(kernel, tmp_path_factory.mktemp("results"), runs)
    return {1: run_dirs[0], 4: run_dirs[1]}


def read_bulk_messages(run_dir: RunDir) -> pd.DataFrame:
    assert run_dir.failure is None, run_dir.failure
    messages = pd.read_parquet(run_dir.table_path("messages"))
    return messages[messages["tag"] == "bulk"]


def test_four_streams_give_near_linear_speedup(finished_runs: dict[int, RunDir]) -> None:
    """The slowest stream determines completion and each has few losses, so the speedup is typically below 4."""
    single, striped = (
        (rows["arrived"] - rows["sent"]).sum()
        for rows in (read_bulk_messages(finished_runs[count]) for count in (1, 4))
    )
    assert 2.7 < single / striped < 4.5


def test_byte_accounting(finished_runs: dict[int, RunDir]) -> None:
    sizes = {count: read_bulk_messages(run)["bytes"].unique().tolist() for count, run in finished_runs.items()}
    header = 48  # 40 bytes and the tag, aligned
    assert sizes == {1: [10_000_000 + header], 4: [10_000_000 + 4 * header]}
    sent = json.loads((finished_runs[4].path / "fidelity.json").read_text())["sent"]
    unrecorded = sent["tcp"] - sent["sent_again"] - sent["messages"]
    assert 0 <= unrecorded < 80 * NUM_MESSAGES + 600  # announcements of short frames
