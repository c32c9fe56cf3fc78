"""Tests of progress reports against the recorded results."""

from pathlib import Path

from testbed.engines.sim.engine import SimEngine
from testbed.record.progress import Progress
from testbed.record.run_dir import RunDir
from tests.support.run_checks import assert_progress_matches
from tests.support.small_runs import make_small_run


def test_progress_matches_records(tmp_path: Path) -> None:
    run = make_small_run("asgd", engine="sim")
    run_dir, updates = RunDir.for_run(tmp_path, run), list[Progress]()
    SimEngine(updates.append).run([(run, run_dir)])
    assert_progress_matches(run, run_dir, updates[-1])
