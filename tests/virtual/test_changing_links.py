"""Links that change while packets are on their way, on both engines: what arithmetic says about arrivals."""

from __future__ import annotations

from pathlib import Path

import pandas as pd
import pytest

from testbed.engines.sim.engine import SimEngine
from testbed.network.dynamics import Event
from testbed.network.model import Channel, Tcp
from testbed.record.run_dir import RunFolder
from testbed.spec.run import RunSpec
from tests.virtual.bulk_and_word import SIZE
from tests.virtual.small import carry_out, scenes, star
from tests.virtual.there_and_back import TIMES

QUEUE = 400_000
NORMAL = Channel(8e6, 0.010, QUEUE)
LINK = (("hub", "sitew1"),)
WIRE = 4 * SIZE * 1514 / 1448
"""bytes of a message in full frames."""


def done(request: pytest.FixtureRequest, results: Path, run: RunSpec) -> RunFolder:
    """The run on the engine that it names."""
    if run.engine == "virtual":
        (found,), _ = carry_out(request.getfixturevalue("kernel"), results, [run])
    else:
        found = RunFolder.of(results, run)
        SimEngine(lambda progress: None).run([(run, found)])
    assert found.failure is None, found.failure
    return found


@pytest.fixture(scope="module", params=["sim", "virtual"])
def folder(request: pytest.FixtureRequest, tmp_path_factory: pytest.TempPathFactory) -> RunFolder:
    happens = ({"at": 31.0, "lasts": 9.0, "slow": 2.0}, {"at": 42.0, "delay": 0.110},
               {"at": 50.5, "lasts": 2.0, "loss": 1.0})  # fmt: skip
    events = tuple(Event("moment", LINK, numbers) for numbers in happens)
    run = scenes(
        "bulk_and_word", 60, network=star(NORMAL, Channel(100e6, 0.001)), events=events,
        tcp=Tcp(slow_start_after_idle=False), engine=request.param,
    )  # fmt: skip
    return done(request, tmp_path_factory.mktemp("results"), run)


def taken(folder: RunFolder, tag: str) -> list[float]:
    """Seconds from the sender's call to the arrival, by version from 1."""
    messages = pd.read_parquet(folder.table("messages"))
    mine = messages[messages["tag"] == tag].sort_values("version")
    return list(mine["arrived"] - mine["sent"])


def test_a_rate_that_halves_in_the_middle_takes_twice_as_long_for_the_rest(folder: RunFolder) -> None:
    _, warm, slowed, *_ = taken(folder, "bulk")
    assert warm == pytest.approx(8 * WIRE / 8e6 + 0.011, rel=0.01)
    assert slowed == pytest.approx(warm + (warm - 1.0), rel=0.01)


@pytest.mark.parametrize("engine", ["sim", "virtual"])
def test_a_link_that_was_slow_for_half_a_second_costs_no_more_than_that(
    request: pytest.FixtureRequest, tmp_path: Path, engine: str
) -> None:
    """A hundredth of the rate, in the middle of the second transfer; the last bundle alone would take 0.3 s there."""
    events = (Event("moment", LINK, {"at": 21.0, "lasts": 0.5, "slow": 100.0}),)
    run = scenes(
        "bulk_and_word", 35, network=star(NORMAL, Channel(100e6, 0.001)), events=events,
        tcp=Tcp(slow_start_after_idle=False), engine=engine,
    )  # fmt: skip
    _, slowed, warm = taken(done(request, tmp_path, run), "bulk")
    assert slowed - warm == pytest.approx(0.5 * 0.99, abs=0.01)


def test_a_delay_that_grows_makes_the_next_word_late_by_as_much(folder: RunFolder) -> None:
    words = taken(folder, "word")
    assert words[:3] == pytest.approx([0.011] * 3, abs=3e-4)
    assert words[3:] == pytest.approx([0.111] * 2, abs=3e-4)


@pytest.mark.parametrize("engine", ["sim", "virtual"])
def test_a_delay_that_grows_in_the_middle_counts_for_every_round_trip_that_is_left(
    request: pytest.FixtureRequest, tmp_path: Path, engine: str
) -> None:
    """Two hundred round trips; until 2 s each takes 22 ms, and then 52 ms. The first one opens the connections too."""
    events = (Event("moment", LINK, {"at": 2.0, "delay": 0.025}),)
    network = star(Channel(8e6, 0.010), Channel(100e6, 0.001))
    run = scenes("there_and_back", 20, network=network, events=events, engine=engine)
    messages = pd.read_parquet(done(request, tmp_path, run).table("messages"))
    answers = messages["arrived"][messages["tag"] == "back"]
    left = TIMES - 1 - (2.0 - answers.min()) / 0.022
    assert len(answers) == TIMES and answers.max() == pytest.approx(2.0 + left * 0.052, rel=0.01)


def test_a_transfer_outlives_a_link_that_is_cut(folder: RunFolder) -> None:
    """Two seconds without a packet; TCP tries again after 0.3 s and then after twice as long each time."""
    *_, warm, cut = taken(folder, "bulk")
    assert 2.0 < cut - warm + 0.1 < 5.0


def test_what_became_of_links_is_written_down_with_its_true_time(folder: RunFolder) -> None:
    changes = pd.read_parquet(folder.table("changes"))
    assert sorted(set(changes["port"])) == ["hub>sitew1", "sitew1>hub"]
    mine = changes[changes["port"] == "sitew1>hub"]
    # In the guest a look at the clock takes time too, and there are some hundred before the kernel has answered.
    assert mine["time"].tolist() == pytest.approx([31.0, 40.0, 42.0, 50.5, 52.5], abs=1e-3)
    assert mine[["rate", "delay", "queue", "loss"]].values.tolist() == [
        [4e6, 0.010, QUEUE, 0], [8e6, 0.010, QUEUE, 0], [8e6, 0.110, QUEUE, 0], [8e6, 0.110, QUEUE, 1],
        [8e6, 0.110, QUEUE, 0],
    ]  # fmt: skip
