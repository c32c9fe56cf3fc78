"""The paced ring on Linux's TCP, in a star whose data and ACKs share queues of one bandwidth-delay product."""

from pathlib import Path

import pandas as pd
import pytest

from testbed.network.model import Channel, Tcp
from testbed.spec.run import Workload
from tests.support.small_runs import make_scenario_run, run_virtual, star

pytestmark = pytest.mark.exhaustive


def test_paced_all_reduce_is_within_15_percent_of_the_bandwidth_bound(kernel: Path, tmp_path: Path) -> None:
    workload = Workload("digits", "softmax", batch_size=16, lr=0.1, payload=15_000_000)
    network = star(*[Channel(100e6, 0.005)] * 3)
    run = make_scenario_run("timed_ring", 3, network=network, workload=workload, tcp=Tcp(ring_pacing=True))
    (run_dir,), _ = run_virtual(kernel, tmp_path, [run])
    assert run_dir.failure is None, run_dir.failure
    notes = pd.read_parquet(run_dir.table_path("notes"))
    seconds = notes["value"][notes["name"] == "seconds"]
    bound = 2 * 2 / 3 * 8 * 15e6 * 1514 / 1448 / 100e6
    assert len(seconds) == 3 and bound <= seconds.max() <= 1.15 * bound
