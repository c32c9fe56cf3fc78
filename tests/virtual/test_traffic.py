"""Tests for cross traffic on both engines."""

from pathlib import Path
from statistics import median

import pandas as pd
import pytest

from testbed.engines.sim.engine import SimEngine
from testbed.network.model import Channel
from testbed.network.traffic import Traffic
from testbed.record.run_dir import RunDir
from tests.support.small_runs import make_scenario_run, run_virtual, star
from tests.virtual.scenarios.periodic_bulk import SIZE


def time_bulk_transfer(request: pytest.FixtureRequest, directory: Path, engine: str, channel: Channel) -> float:
    """Return the seconds of a transfer beside cross traffic of 2 Mbit/s, which the port must count."""
    run = make_scenario_run(
        "periodic_bulk", 16, network=star(channel, Channel(100e6, 0.001), Channel(100e6, 0.001)), engine=engine,
        traffic=(Traffic("w1", "w3", 2e6 * 1448 / 1514),),
    )  # fmt: skip
    if engine == "virtual":
        (run_dir,), _ = run_virtual(request.getfixturevalue("kernel"), directory, [run])
    else:
        run_dir = RunDir.for_run(directory, run)
        SimEngine(lambda progress: None).run([(run, run_dir)])
    assert run_dir.failure is None, run_dir.failure
    links = pd.read_parquet(run_dir.table_path("links"))
    port = links[links["port"] == "sitew1>hub"].set_index("time")["bytes"]
    assert port[8.0] - port[2.0] == pytest.approx(2e6 * 6 / 8, rel=0.05)
    messages = pd.read_parquet(run_dir.table_path("messages"))
    bulk = messages[messages["tag"] == "bulk"].iloc[0]
    return bulk["arrived"] - bulk["sent"]


@pytest.mark.parametrize("engine", ["sim", "virtual"])
@pytest.mark.slow
def test_cross_traffic_reduces_available_bandwidth(request: pytest.FixtureRequest, tmp_path: Path, engine: str) -> None:
    """Cross traffic leaves 6 of the 8 Mbit/s. A single transfer may lose its last packet, so this takes a median."""
    channels = [Channel(8e6, delay) for delay in (0.009, 0.010, 0.011)]
    times = [time_bulk_transfer(request, tmp_path / str(channel.delay), engine, channel) for channel in channels]
    assert median(times) == pytest.approx(8 * 4 * SIZE * 1514 / 1448 / 6e6, rel=0.15)
