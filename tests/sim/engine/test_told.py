"""Tests of progress reports against the recorded results."""

from __future__ import annotations

from pathlib import Path

from testbed.engines.sim.engine import SimEngine
from testbed.record.progress import Progress
from testbed.record.run_dir import RunFolder
from tests.support.run_checks import agrees_with_its_records
from tests.virtual.small import small


def test_progress_matches_records(tmp_path: Path) -> None:
    run = small("asgd", engine="sim")
    folder, updates = RunFolder.of(tmp_path, run), list[Progress]()
    SimEngine(updates.append).run([(run, folder)])
    agrees_with_its_records(run, folder, updates[-1])
