"""The fixed cost of a message on every engine, with times derived from the links (20 ms between any two workers)."""

from dataclasses import replace
from pathlib import Path

import pandas as pd
import pytest

from testbed.engines.sim.engine import SimEngine
from testbed.network.model import Channel, Placement, Processing, Tcp
from testbed.record.run_dir import RunDir
from testbed.spec.run import FlowModel, RunSpec
from tests.support.small_runs import make_scenario_run, run_virtual, star
from tests.virtual.scenarios.message_patterns import NUM_ORDERED, NUM_ROUND_TRIPS

pytestmark = pytest.mark.exhaustive

LATENCY = 0.020
COSTS = {"w1": 0.005, "w2": 0.003, "w3": 0.0}


def make_run(engine: str, streams: int) -> RunSpec:
    network = star(*[Channel(1e9, LATENCY / 2)] * 3)
    sites = tuple(replace(site, processing=Processing(None, COSTS.get(site.hosts[0], 0.0))) for site in network.sites)
    network = replace(network, sites=sites, roles=(Placement("echo", ("w1",)),))
    run = make_scenario_run("message_patterns", 10, network=network, tcp=Tcp(streams=streams))
    return run if engine == "virtual" else replace(run, engine="sim", sim=FlowModel(model=engine))


def read_notes(run_dir: RunDir) -> pd.DataFrame:
    assert run_dir.failure is None, run_dir.failure
    return pd.read_parquet(run_dir.table_path("notes"))


@pytest.mark.parametrize("streams", [1, 4])
@pytest.mark.parametrize("engine", ["packet", "flow", "virtual"])
def test_each_hop_pays_once_and_runs_repeat(
    engine: str, streams: int, tmp_path: Path, request: pytest.FixtureRequest
) -> None:
    run = make_run(engine, streams)
    if engine == "virtual":
        (run_dir,), _ = run_virtual(request.getfixturevalue("kernel"), tmp_path, [run])
    else:
        SimEngine(lambda progress: None).run([(run, run_dir := RunDir.for_run(tmp_path, run))])
    notes = read_notes(run_dir)
    values = notes.groupby(["name", "node"])["value"].agg(list)
    round_trip = 2 * LATENCY + COSTS["w1"] + COSTS["w2"]
    expected = {
        ("ping_pong", "w1"): NUM_ROUND_TRIPS * round_trip,
        ("all_to_all", "w1"): LATENCY + COSTS["w2"],  # the slowest of the other senders
        ("all_to_all", "w2"): LATENCY + COSTS["w1"],
        ("all_to_all", "w3"): LATENCY + COSTS["w1"],
        ("broadcast", "w1"): COSTS["w1"],
        ("broadcast", "w2"): LATENCY + COSTS["w1"],
        ("broadcast", "w3"): LATENCY + COSTS["w1"],
        ("pull", "w1"): round_trip,
        ("same_host", "w1"): 0.0,
        ("timeout", "w1"): 0.002,
    }
    assert {key: values[key][0] for key in expected} == pytest.approx(expected, abs=3e-4)
    assert values["item", "w2"] == [version for version in range(NUM_ORDERED) if version % 4]
    assert (values["expired", "w1"], values["late", "w2"]) == ([1], [0])
    if engine == "virtual" and streams == 1:
        (repeated,), _ = run_virtual(request.getfixturevalue("kernel"), tmp_path / "repeated", [run])
        pd.testing.assert_frame_equal(read_notes(repeated), notes, check_exact=True)
