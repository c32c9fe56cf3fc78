"""Tests for SDN forwarding with loops and link failures."""

from dataclasses import replace
from pathlib import Path

import pandas as pd
import pytest

from testbed.engines.mininet.sdn.checks import check_sdn_dependencies
from testbed.engines.mininet.sdn.port_stats import OPENFLOW_SUFFIX
from testbed.network.dynamics import Event
from testbed.network.model import Channel
from testbed.record.run_dir import RunDir
from testbed.record.tables import TABLES
from tests.support import small_networks
from tests.support.guest import SCRIPTS, RunInGuest, write_plan
from tests.support.small_runs import make_small_run, run_virtual

pytestmark = pytest.mark.skipif(check_sdn_dependencies() is not None, reason=str(check_sdn_dependencies()))


@pytest.mark.exhaustive
def test_looped_topology_matches_specification(run_in_guest: RunInGuest, tmp_path: Path) -> None:
    result = run_in_guest(SCRIPTS / "measure_network.py", write_plan(tmp_path, small_networks.make_triangle()))
    assert len(result["trips"]) == 4 * 3
    for trip in result["trips"]:
        assert trip["measured"] == pytest.approx(trip["expected"], abs=1e-4)
    assert {flow["bottleneck"] for flow in result["flows"]} == {"a>b", "b>a", "b>c", "c>b"}
    for flow in result["flows"]:
        assert flow["measured"] == pytest.approx(flow["expected"], rel=0.01), flow
    # No flooding: the unused link carries no traffic.
    assert result["counters"]["a>c"]["bytes"] == result["counters"]["c>a"]["bytes"] == 0


@pytest.mark.exhaustive
def test_probe_saturates_a_long_path_of_two_hops(run_in_guest: RunInGuest, tmp_path: Path) -> None:
    links = (
        small_networks.make_symmetric_link("a", "b", Channel(100e6, 0.065)),
        small_networks.make_symmetric_link("b", "c", Channel(100e6, 0.050)),
        small_networks.make_symmetric_link("a", "c", Channel(10e6, 0.120)),
    )
    network = replace(small_networks.make_triangle(), links=links)
    flows = run_in_guest(SCRIPTS / "measure_network.py", write_plan(tmp_path, network))["flows"]
    assert [flow["measured"] for flow in flows] == pytest.approx([100e6 * 1448 / 1514] * 4, rel=0.01)


@pytest.mark.exhaustive
def test_transfer_fails_over(run_in_guest: RunInGuest, tmp_path: Path) -> None:
    result = run_in_guest(SCRIPTS / "fail_link.py", write_plan(tmp_path, small_networks.make_triangle()), "r_a", "r_b")
    trips = [result["before"], result["cut"], result["healed"]]
    assert trips == pytest.approx([0.060, 0.100, 0.060], abs=1e-4)
    # The primary path carries at most 40 Mbit/s for 2 s, and the backup path the rest of the 40 MB.
    assert 5e6 < result["bytes"]["a>b"] < 10e6
    assert result["bytes"]["a>c"] > 30e6
    assert result["goodput"] < 30e6


@pytest.fixture(scope="module")
def repeated_runs(kernel: Path, tmp_path_factory: pytest.TempPathFactory) -> list[RunDir]:
    """Two identical runs in which the first link is down from 2 s to 4 s."""
    network = replace(small_networks.make_triangle(), workers=("h1", "h3", "h4"), server="h2")
    link = network.links[0]
    cut = Event("moment", ((link.a, link.b),), {"at": 2.0, "lasts": 2.0, "loss": 1.0})
    run = make_small_run("ssgd", network=network, events=(cut,))
    run_dirs = [run_virtual(kernel, tmp_path_factory.mktemp("results"), [run])[0][0] for _ in range(2)]
    for run_dir in run_dirs:
        assert run_dir.failure is None, run_dir.failure
    return run_dirs


def test_runs_are_bitwise_identical(repeated_runs: list[RunDir]) -> None:
    first, second = repeated_runs
    for name in TABLES:
        assert first.table_path(name).read_bytes() == second.table_path(name).read_bytes(), name


def test_training_continues_on_backup_path(repeated_runs: list[RunDir]) -> None:
    notes = pd.read_parquet(repeated_runs[0].table_path("notes"))
    assert notes["time"].tolist() == pytest.approx([2.0, 4.0], abs=0.01)
    messages = pd.read_parquet(repeated_runs[0].table_path("messages"))
    models = messages[(messages["target"] == "h3") & (messages["tag"] == "model")]
    before, during, after = (
        (sent["arrived"] - sent["sent"]).min()
        for sent in (models[models["sent"].between(start, start + 1)] for start in (1, 3, 5))
    )
    # 10 ms on the primary path and 50 + 20 ms on the backup path, plus serialisation.
    assert [before, after] == pytest.approx([0.012, 0.012], abs=0.002)
    assert during == pytest.approx(0.073, abs=0.003)


def test_switch_counters_match_qdisc_counters(repeated_runs: list[RunDir]) -> None:
    links = pd.read_parquet(repeated_runs[0].table_path("links"))
    last = links[links["time"] == links["time"].max()].set_index("port")["bytes"]
    for port in ("a>b", "b>a", "b>c", "c>b", "a>c", "c>a"):
        assert last[port] > 100_000
        # The switch counts one header per GSO packet of up to ten segments, omitting 66 bytes per further segment.
        assert 0.95 < last[port + OPENFLOW_SUFFIX] / last[port] <= 1
