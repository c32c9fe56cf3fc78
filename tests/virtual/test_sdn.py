"""Networks of switches under a controller: as the file says, with loops, and with a link that dies."""

from __future__ import annotations

from dataclasses import replace
from pathlib import Path

import pandas as pd
import pytest

from testbed.emulation.sdn.checks import missing
from testbed.emulation.sdn.port_stats import MARK
from testbed.network.dynamics import Event
from testbed.record.run_dir import RunFolder
from testbed.record.tables import TABLES

from . import networks
from .conftest import RunInGuest
from .small import carry_out, small
from .test_network import planned

HERE = Path(__file__).parent
pytestmark = pytest.mark.skipif(missing() is not None, reason=str(missing()))


def test_a_loop_measures_as_the_file_says(run_in_guest: RunInGuest, tmp_path: Path) -> None:
    found = run_in_guest(HERE / "guest_measure.py", planned(tmp_path, networks.loop()))
    assert len(found["trips"]) == 4 * 3
    for trip in found["trips"]:
        assert trip["measured"] == pytest.approx(trip["expected"], abs=1e-4)
    assert {flow["bottleneck"] for flow in found["flows"]} == {"a>b", "b>a", "b>c", "c>b"}
    for flow in found["flows"]:
        assert flow["measured"] == pytest.approx(flow["expected"], rel=0.01), flow
    # Nothing is flooded: not a byte went over the link that no path uses.
    assert found["counters"]["a>c"]["bytes"] == found["counters"]["c>a"]["bytes"] == 0


def test_a_transfer_ends_over_the_other_path_when_a_link_dies(run_in_guest: RunInGuest, tmp_path: Path) -> None:
    found = run_in_guest(HERE / "guest_cut.py", planned(tmp_path, networks.loop()), "r_a", "r_b")
    trips = [found["before"], found["cut"], found["healed"]]
    assert trips == pytest.approx([0.060, 0.100, 0.060], abs=1e-4)
    # Two seconds of at most 40 Mbit/s went the first way, the rest of 40 MB the second.
    assert 5e6 < found["bytes"]["a>b"] < 10e6
    assert found["bytes"]["a>c"] > 30e6
    assert found["goodput"] < 30e6


@pytest.fixture(scope="module")
def twice(kernel: Path, tmp_path_factory: pytest.TempPathFactory) -> list[RunFolder]:
    """The same run two times; from 2 s to 4 s the first link is dead."""
    network = replace(networks.loop(), workers=("h1", "h3", "h4"), server="h2")
    link = network.links[0]
    cut = Event("moment", ((link.a, link.b),), {"at": 2.0, "lasts": 2.0, "loss": 1.0})
    run = small("ssgd", network=network, events=(cut,))
    folders = [carry_out(kernel, tmp_path_factory.mktemp("results"), [run])[0][0] for _ in range(2)]
    for folder in folders:
        assert folder.failure is None, folder.failure
    return folders


def test_two_runs_are_equal_to_the_last_bit(twice: list[RunFolder]) -> None:
    one, other = twice
    for name in TABLES:
        assert one.table(name).read_bytes() == other.table(name).read_bytes(), name


def test_training_goes_on_over_the_other_path(twice: list[RunFolder]) -> None:
    notes = pd.read_parquet(twice[0].table("notes"))
    assert notes["time"].tolist() == pytest.approx([2.0, 4.0], abs=0.01)
    messages = pd.read_parquet(twice[0].table("messages"))
    models = messages[(messages["target"] == "h3") & (messages["tag"] == "model")]
    before, meanwhile, after = (
        (sent["arrived"] - sent["sent"]).min()
        for sent in (models[models["sent"].between(start, start + 1)] for start in (1, 3, 5))
    )
    # 10 ms one way, or 50 + 20 ms the other way round; and some milliseconds for the model's bytes.
    assert [before, after] == pytest.approx([0.012, 0.012], abs=0.002)
    assert meanwhile == pytest.approx(0.073, abs=0.003)


def test_switches_count_as_the_queues_behind_them_do(twice: list[RunFolder]) -> None:
    links = pd.read_parquet(twice[0].table("links"))
    last = links[links["time"] == links["time"].max()].set_index("port")["bytes"]
    for port in ("a>b", "b>a", "b>c", "c>b", "a>c", "c>a"):
        assert last[port] > 100_000
        # A bundle of up to ten packets has one header there, and 66 bytes of each other packet are missing.
        assert 0.95 < last[port + MARK] / last[port] <= 1
