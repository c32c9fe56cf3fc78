"""The time of a lone message on a slow path, against bounds that follow from the frames on the wire."""

import math
from dataclasses import replace
from itertools import pairwise
from pathlib import Path
from random import Random

import pandas as pd
import pytest

from testbed.engines.sim.engine import SimEngine
from testbed.network.dynamics import Event
from testbed.network.last_frame import SlowPaths
from testbed.network.model import Channel, Link, Network, Site, Tcp
from testbed.record.run_dir import RunDir
from testbed.spec.run import Compute, Failure, FlowModel, RunSpec, Workload
from tests.support.small_runs import make_scenario_run, make_small_run, run_virtual, star
from tests.virtual.scenarios.lone_messages import SIZES

ENGINES = ["packet", "flow", "virtual"]
ROOMY_QUEUE = 4_000_000
TOLERANCE = 0.03


def count_wire_bits(size: int) -> int:
    return 8 * (size + 66 * math.ceil(size / 1448))


def execute(run: RunSpec, engine: str, directory: Path, request: pytest.FixtureRequest) -> pd.DataFrame:
    """Return the messages of a run, with the time that each took."""
    if engine == "virtual":
        (run_dir,), _ = run_virtual(request.getfixturevalue("kernel"), directory, [run])
    else:
        run = replace(run, engine="sim", sim=FlowModel(model=engine))
        SimEngine(lambda progress: None).run([(run, run_dir := RunDir.for_run(directory, run))])
    assert run_dir.failure is None, run_dir.failure
    messages = pd.read_parquet(run_dir.table_path("messages"))
    return messages.assign(time=messages["arrived"] - messages["sent"])


def draw_path(rng: Random) -> tuple[Channel, list[Channel]]:
    """Draw a worker's LAN, and its links to the server. The slowest has 100 kbit/s to 100 Mbit/s."""
    slowest = rng.choice([1e5, 1e8, 10 ** rng.uniform(5, 8), 10 ** rng.uniform(5, 8)])
    rates = [slowest] + [slowest * rng.choice([1, 1.5, 20]) for _ in range(rng.randint(0, 3))]
    rng.shuffle(rates)
    lan = Channel()
    if len(rates) > 1 and rng.random() < 0.4:
        lan = Channel(rates.pop(), rng.choice([0, 1e-4]))
    return lan, [Channel(rate, rng.choice([0, 2e-4, 5e-3]), ROOMY_QUEUE) for rate in rates]


def connect_paths(paths: dict[str, tuple[Channel, list[Channel]]]) -> Network:
    sites = [Site("hub", ("server",))]
    links = []
    for worker, (lan, channels) in paths.items():
        routers = [f"{worker}-{index}" for index in range(len(channels))]
        sites += [Site(routers[0], (worker,), lan), *(Site(router, ()) for router in routers[1:])]
        links += [Link(*ends, item, item) for ends, item in zip(pairwise([*routers, "hub"]), channels, strict=True)]
    return Network("paths", tuple(sites), tuple(links), tuple(paths), "server")


@pytest.mark.parametrize("seed", [1, *(pytest.param(seed, marks=pytest.mark.exhaustive) for seed in range(2, 6))])
@pytest.mark.parametrize("engine", ENGINES)
def test_lone_message_takes_its_transmission_time(engine, seed, tmp_path, request):
    rng = Random(seed)
    paths = {f"w{rank}": draw_path(rng) for rank in range(1, 7)}
    overrides = {"network": connect_paths(paths), "tcp": Tcp(slow_start_after_idle=False), "compute": Compute(0.02)}
    messages = execute(make_scenario_run("lone_messages", 400, **overrides), engine, tmp_path, request)

    lone = messages[messages["tag"] == "lone"]
    assert len(lone) == len(paths) * len(SIZES)
    for worker, size, time in zip(lone["source"], lone["bytes"], lone["time"], strict=True):
        lan, links = paths[worker]
        rates = sorted(channel.rate for channel in (lan, *links) if channel.rate)
        least = sum(channel.delay for channel in (lan, *links)) + count_wire_bits(size) / rates[0]
        most = least + sum(8 * 1514 / rate for rate in rates[1:])
        assert (1 - TOLERANCE) * least <= time <= (1 + TOLERANCE) * most, (size, lan, links)


def make_sending_run(network: Network, size: int, **overrides) -> RunSpec:
    """Return a run of SSGD whose messages have about `size` bytes."""
    workload = Workload("digits", "softmax", batch_size=16, lr=0.1, payload=size)
    return make_small_run(network=network, workload=workload, compute=Compute(0.5), **overrides)


@pytest.mark.parametrize("engine", ["packet", "virtual"])
def test_simultaneous_messages_take_turns_on_a_shared_link(engine, tmp_path, request):
    link = Channel(200e3, 0.01)
    sites = (Site("hub", ("server",)), Site("edge", ("w1", "w2", "w3")))
    network = Network("shared", sites, (Link("hub", "edge", link, link),), ("w1", "w2", "w3"), "server")
    messages = execute(make_sending_run(network, 2700), engine, tmp_path, request)

    models = messages[(messages["source"] == "server") & (messages["version"] == 2)]
    each = count_wire_bits(models["bytes"].iloc[0]) / 200e3
    assert sorted(models["time"]) == pytest.approx([0.01 + each, 0.01 + 2 * each, 0.01 + 3 * each], rel=TOLERANCE)


@pytest.mark.parametrize("engine", ["packet", "virtual"])
def test_ten_segments_fit_in_the_initial_window(engine, tmp_path, request):
    messages = execute(make_sending_run(star(Channel(10e6, 0.1)), 14_000), engine, tmp_path, request)

    expected = 0.1 + count_wire_bits(messages["bytes"].max()) / 10e6
    assert list(messages["time"]) == pytest.approx([expected] * len(messages), rel=0.005)


@pytest.mark.parametrize("engine", ["packet", "virtual"])
def test_last_frame_finishes_at_an_increased_rate(engine, tmp_path, request):
    # The first message has two frames, of 1,514 and about 1,400 bytes. Its last frame starts at 0.131 s.
    rise = Event("moment", (("hub", "sitew1"),), {"at": 0.15, "rate": 10e6})
    messages = execute(make_sending_run(star(Channel(100e3, 0.01)), 2740, events=(rise,)), engine, tmp_path, request)

    first = messages.sort_values("sent").iloc[0]
    bits_left = count_wire_bits(first["bytes"]) - 100e3 * (0.15 - 0.01)
    assert first["arrived"] == pytest.approx(0.15 + bits_left / 10e6, abs=1e-4)


@pytest.mark.parametrize("engine", ["packet", "virtual"])
def test_last_message_precedes_the_news_of_a_crash(engine, tmp_path, request):
    overrides = {"network": star(Channel(100e3, 0.01)), "compute": Compute(0.02), "failures": (Failure("w1", 1.005),)}
    messages = execute(make_scenario_run("last_words", 3, **overrides), engine, tmp_path, request)

    (arrival,) = messages[messages["sent"] > 0.9]["arrived"]
    (notes,) = map(pd.read_parquet, tmp_path.rglob("notes.parquet"))
    assert arrival == pytest.approx(1.01 + count_wire_bits(1048) / 100e3, abs=1e-3)
    assert list(notes[notes["name"] == "received"]["value"]) == [2]


def test_only_slow_links_that_carry_traffic_count():
    fast = star(Channel(1e9, 0.01))
    stub = Link("hub", "stub", Channel(1e6, 0.01), Channel(1e6, 0.01))
    network = replace(fast, sites=(*fast.sites, Site("stub", ())), links=(*fast.links, stub))
    assert not SlowPaths(network, ()).exist
    assert SlowPaths(star(Channel(100e6, 0.01)), ()).exist
    assert not SlowPaths(star(Channel(101e6, 0.01)), ()).exist
