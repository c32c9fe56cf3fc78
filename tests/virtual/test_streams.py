"""Vectors over one and over four connections, where losses decide how fast each is."""

from __future__ import annotations

import dataclasses
import json
from pathlib import Path

import pandas as pd
import pytest

from testbed.network.model import Channel, Tcp
from testbed.record.run_dir import RunFolder
from testbed.workload.layout import model_bytes
from tests.virtual.small import carry_out, scenes, star

LOSSY = star(*[Channel(500e6, 0.005, loss=0.001)] * 2)
"""20 ms and 0.2 % between workers: sqrt(3/2 / 0.002) segments in a window, so some 16 Mbit/s."""


@pytest.fixture(scope="module")
def folders(kernel: Path, tmp_path_factory: pytest.TempPathFactory) -> dict[int, RunFolder]:
    """By number of streams: five messages of 10 MB each, 10 s apart."""
    run = scenes("bulk_and_word", 90, network=LOSSY)
    run = dataclasses.replace(
        run, workload=dataclasses.replace(run.workload, payload=5 * model_bytes(run.workload.model, run.workload.data))
    )
    runs = [
        dataclasses.replace(
            run, tcp=Tcp(streams=count), algorithm=dataclasses.replace(run.algorithm, label=f"bulk-{count}")
        )
        for count in (1, 4)
    ]
    return dict(zip((1, 4), carry_out(kernel, tmp_path_factory.mktemp("results"), runs)[0], strict=True))


def bulk(folder: RunFolder) -> pd.DataFrame:
    assert folder.failure is None, folder.failure
    messages = pd.read_parquet(folder.table("messages"))
    return messages[messages["tag"] == "bulk"]


def test_four_streams_are_about_four_times_as_fast(folders: dict[int, RunFolder]) -> None:
    """The last of the four decides, and each has but a few losses, so it is somewhat less."""
    one, four = ((found["arrived"] - found["sent"]).sum() for found in (bulk(folders[1]), bulk(folders[4])))
    assert 2.7 < one / four < 4.5


def test_bytes_add_up(folders: dict[int, RunFolder]) -> None:
    sizes = {count: bulk(folder)["bytes"].unique().tolist() for count, folder in folders.items()}
    head = 48  # 40 bytes and the tag, aligned
    assert sizes == {1: [10_000_000 + head], 4: [10_000_000 + 4 * head]}
    sent = json.loads((folders[4].path / "fidelity.json").read_text())["sent"]
    unrecorded = sent["tcp"] - sent["sent_again"] - sent["messages"]
    assert 0 <= unrecorded < 1000  # announcements of short frames
