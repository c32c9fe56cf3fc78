"""The bottleneck on records of Linux's TCP, in which nodes take time to react."""

import pytest

from testbed.analysis.comparison import Comparison
from testbed.network.model import Channel
from testbed.record.results import load_single_run
from testbed.spec.run import Compute, Workload
from tests.support.small_runs import make_small_run, run_virtual, star


@pytest.mark.exhaustive
def test_connection_limit_on_a_ring(kernel, tmp_path):
    """Each of two workers sends 500 kB at 10 Mbit/s, which adds 400 ms to a step of 100 ms."""
    channel = Channel(100e6, 0.001, connection_bandwidth=10e6)
    workload = Workload("digits", "softmax", batch_size=16, lr=0.001, payload=500_000)
    run = make_small_run("allreduce", network=star(channel, channel), workload=workload, compute=Compute(0.1))
    [run_dir], _ = run_virtual(kernel, tmp_path, [run])
    item = Comparison(load_single_run(run, run_dir.path)).bottlenecks["allreduce"]
    assert (item.cause, item.value) == ("connection", 10e6)
    assert item.fraction == pytest.approx(0.8, abs=0.06)
