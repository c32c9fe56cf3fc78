"""Tests that a guest's progress updates agree with its final records."""

from pathlib import Path

import pandas as pd
import pytest

from testbed.spec.run import Failure
from tests.support.run_checks import assert_progress_matches
from tests.support.small_runs import make_small_run, run_virtual

pytestmark = pytest.mark.exhaustive


def test_progress_matches_records(kernel: Path, tmp_path: Path) -> None:
    run = make_small_run("asgd", failures=(Failure("w3", 4.0),))
    (run_dir,), updates = run_virtual(kernel, tmp_path, [run])
    assert_progress_matches(run, run_dir, updates[-1])
    dead = {update.time: update.dead for update in updates}
    assert (dead[3.0], dead[4.5]) == ([], ["w3"])
    links = pd.read_parquet(run_dir.table_path("links"))
    newest = links[links["time"] == links["time"].max()].set_index("port")["utilisation"]
    assert updates[-1].fullest == pytest.approx(newest.nlargest(3).to_dict(), abs=1e-3)
