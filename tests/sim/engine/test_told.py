"""Tests of progress reports against the recorded results."""

from __future__ import annotations

from pathlib import Path

import pandas as pd
import pytest

from testbed.engines.sim.engine import SimEngine
from testbed.record.progress import Progress
from testbed.record.run_dir import RunFolder
from testbed.spec.run import RunSpec
from tests.virtual.small import small


def agrees_with_its_records(run: RunSpec, folder: RunFolder, last: Progress) -> None:
    """Assert that the reported samples and compute time cover exactly the completed steps."""
    assert folder.failure is None, folder.failure
    spans = pd.read_parquet(folder.table("spans"))
    steps = spans[spans["phase"] == "compute"]
    failure_times = {failure.host: failure.time for failure in run.failures}
    completed = steps[steps["end"] < steps["node"].map(lambda node: failure_times.get(node, last.time)) - 1e-3]
    assert last.samples == (run.workload.batch * completed.groupby("node").size()).to_dict()
    utilisation = (completed["end"] - completed["start"]).groupby(completed["node"]).sum() / last.time
    assert last.computing == pytest.approx(utilisation.to_dict(), abs=1e-3)
    assert len(set(last.samples.values())) > 1 and len(last.fullest) == 3


def test_progress_matches_records(tmp_path: Path) -> None:
    run = small("asgd", engine="sim")
    folder, updates = RunFolder.of(tmp_path, run), list[Progress]()
    SimEngine(updates.append).run([(run, folder)])
    agrees_with_its_records(run, folder, updates[-1])
