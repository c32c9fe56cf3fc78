"""What a simulated run tells of its workers while it goes, against what it has written down in the end."""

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
    """Samples and time are those of the steps that have ended, not of those that the end or a death cut short."""
    assert folder.failure is None, folder.failure
    spans = pd.read_parquet(folder.table("spans"))
    steps = spans[spans["phase"] == "compute"]
    deaths = {failure.host: failure.time for failure in run.failures}
    whole = steps[steps["end"] < steps["node"].map(lambda node: deaths.get(node, last.time)) - 1e-3]
    assert last.samples == (run.workload.batch * whole.groupby("node").size()).to_dict()
    taken = (whole["end"] - whole["start"]).groupby(whole["node"]).sum() / last.time
    assert last.computing == pytest.approx(taken.to_dict(), abs=1e-3)
    assert len(set(last.samples.values())) > 1 and len(last.fullest) == 3


def test_what_workers_have_done(tmp_path: Path) -> None:
    run = small("asgd", engine="sim")
    folder, shown = RunFolder.of(tmp_path, run), list[Progress]()
    SimEngine(shown.append).run([(run, folder)])
    agrees_with_its_records(run, folder, shown[-1])
