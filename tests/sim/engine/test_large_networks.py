"""Tests for runs in which most workers take no part."""

import pytest

from testbed.analysis.measures.activity import extract_window
from testbed.engines.sim.engine import SimEngine
from testbed.network.model import Channel
from testbed.record import load_results
from testbed.record.run_dir import RunDir
from testbed.spec.horizon import Horizon
from testbed.spec.run import Compute
from tests.support.small_runs import make_small_run, star


@pytest.mark.slow
def test_unsampled_clients_have_no_ports_or_timeline_rows(tmp_path):
    settings = {"network": star(*[Channel(20e6, 0.01)] * 1100), "compute": Compute(0.02), "horizon": Horizon(1, 1, 0.8)}
    run = make_small_run("fedavg", hyper={"fraction": 0.003}, engine="sim", **settings)
    SimEngine(lambda progress: None, jobs=1).run([(run, RunDir.for_run(tmp_path, run))])
    results = load_results(tmp_path, "small")
    active = set(results.messages["target"]) - {"server"}
    ports = {port for worker in active | {"w1"} for port in (f"hub>site{worker}", f"site{worker}>hub")}
    counts = results.links.groupby("port").size()
    assert {f"hub>site{worker}" for worker in active} <= set(counts.index) <= ports and len(active) < 30
    assert set(counts) == {41}
    assert set(extract_window(results, 0, 1, 100).busy) == active | {"server"}
