"""What a guest tells of its workers and links while it goes, against what it has written down in the end."""

from __future__ import annotations

from pathlib import Path

import pandas as pd
import pytest

from testbed.spec.run import Failure
from tests.sim.engine.test_told import agrees_with_its_records
from tests.virtual.small import carry_out, small


def test_what_workers_and_links_have_done(kernel: Path, tmp_path: Path) -> None:
    run = small("asgd", failures=(Failure("w3", 4.0),))
    (folder,), shown = carry_out(kernel, tmp_path, [run])
    agrees_with_its_records(run, folder, shown[-1])
    dead = {one.time: one.dead for one in shown}
    assert (dead[3.0], dead[4.5]) == ([], ["w3"])
    links = pd.read_parquet(folder.table("links"))
    newest = links[links["time"] == links["time"].max()].set_index("port")["utilisation"]
    assert shown[-1].fullest == pytest.approx(newest.nlargest(3).to_dict(), abs=1e-3)
