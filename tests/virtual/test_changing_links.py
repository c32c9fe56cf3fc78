"""Tests for link changes during transfers, on both engines."""

from pathlib import Path

import pandas as pd
import pytest

from testbed.engines.sim.engine import SimEngine
from testbed.network.dynamics import Event
from testbed.network.model import Channel, Tcp
from testbed.record.run_dir import RunDir
from testbed.spec.network.events import Trace
from testbed.spec.run import RunSpec
from tests.support.small_runs import make_scenario_run, run_virtual, star
from tests.virtual.scenarios.periodic_bulk import SIZE
from tests.virtual.scenarios.ping_pong import NUM_PINGS

QUEUE = 400_000
NORMAL = Channel(8e6, 0.010, QUEUE)
LINK = (("hub", "sitew1"),)
WIRE_BYTES = 4 * SIZE * 1514 / 1448
"""Wire size of a bulk message in bytes."""


def execute(request: pytest.FixtureRequest, results: Path, run: RunSpec) -> RunDir:
    """Execute a run on its engine and assert that it succeeds."""
    if run.engine == "virtual":
        (run_dir,), _ = run_virtual(request.getfixturevalue("kernel"), results, [run])
    else:
        run_dir = RunDir.for_run(results, run)
        SimEngine(lambda progress: None).run([(run, run_dir)])
    assert run_dir.failure is None, run_dir.failure
    return run_dir


@pytest.fixture(scope="module", params=["virtual", "sim"])
def run_dir(request: pytest.FixtureRequest, tmp_path_factory: pytest.TempPathFactory) -> RunDir:
    schedule = ({"at": 31.0, "lasts": 9.0, "slow": 2.0}, {"at": 42.0, "delay": 0.110},
               {"at": 50.5, "lasts": 2.0, "loss": 1.0})  # fmt: skip
    events = tuple(Event("moment", LINK, params) for params in schedule)
    run = make_scenario_run(
        "periodic_bulk", 60, network=star(NORMAL, Channel(100e6, 0.001)), events=events,
        tcp=Tcp(slow_start_after_idle=False), engine=request.param,
    )  # fmt: skip
    return execute(request, tmp_path_factory.mktemp("results"), run)


def read_durations(run_dir: RunDir, tag: str) -> list[float]:
    """Return the transfer times of the messages with a tag, in version order."""
    messages = pd.read_parquet(run_dir.table_path("messages"))
    rows = messages[messages["tag"] == tag].sort_values("version")
    return list(rows["arrived"] - rows["sent"])


def test_halved_bandwidth_doubles_remaining_time(run_dir: RunDir) -> None:
    _, warm, slowed, *_ = read_durations(run_dir, "bulk")
    assert warm == pytest.approx(8 * WIRE_BYTES / 8e6 + 0.011, rel=0.01)
    assert slowed == pytest.approx(warm + (warm - 1.0), rel=0.01)


@pytest.mark.exhaustive
@pytest.mark.parametrize("engine", ["sim", "virtual"])
def test_brief_slowdown_has_no_lasting_cost(request: pytest.FixtureRequest, tmp_path: Path, engine: str) -> None:
    """The bandwidth drops to 1% during the second transfer. At that rate, one GSO packet takes 0.3 s."""
    events = (Event("moment", LINK, {"at": 21.0, "lasts": 0.5, "slow": 100.0}),)
    run = make_scenario_run(
        "periodic_bulk", 35, network=star(NORMAL, Channel(100e6, 0.001)), events=events,
        tcp=Tcp(slow_start_after_idle=False), engine=engine,
    )  # fmt: skip
    _, slowed, warm = read_durations(execute(request, tmp_path, run), "bulk")
    assert slowed - warm == pytest.approx(0.5 * 0.99, abs=0.01)


@pytest.mark.parametrize("run_dir", ["virtual"], indirect=True)
def test_utilisation_refers_to_the_current_bandwidth(run_dir: RunDir) -> None:
    """A transfer fills the halved link from 31 s to 33 s. The simulator does not record this column."""
    links = pd.read_parquet(run_dir.table_path("links"))
    rows = links[(links["port"] == "sitew1>hub") & (links["time"] <= 33)]
    assert rows["utilisation"].iloc[-1] == pytest.approx(1.0, abs=0.03)


def test_latency_increase_delays_control_messages(run_dir: RunDir) -> None:
    latencies = read_durations(run_dir, "ctrl")
    assert latencies[:3] == pytest.approx([0.011] * 3, abs=3e-4)
    assert latencies[3:] == pytest.approx([0.111] * 2, abs=3e-4)


@pytest.mark.exhaustive
@pytest.mark.parametrize("engine", ["sim", "virtual"])
def test_latency_increase_applies_to_remaining_round_trips(
    request: pytest.FixtureRequest, tmp_path: Path, engine: str
) -> None:
    """The RTT is 22 ms until 2 s and 52 ms afterwards. The first of the 200 round trips includes connection setup."""
    events = (Event("moment", LINK, {"at": 2.0, "delay": 0.025}),)
    network = star(Channel(8e6, 0.010), Channel(100e6, 0.001))
    run = make_scenario_run("ping_pong", 20, network=network, events=events, engine=engine)
    messages = pd.read_parquet(execute(request, tmp_path, run).table_path("messages"))
    replies = messages["arrived"][messages["tag"] == "pong"]
    remaining = NUM_PINGS - 1 - (2.0 - replies.min()) / 0.022
    assert len(replies) == NUM_PINGS and replies.max() == pytest.approx(2.0 + remaining * 0.052, rel=0.01)


def test_transfer_survives_outage(run_dir: RunDir) -> None:
    """The outage lasts 2 s. TCP retransmits after 0.3 s, with exponential backoff."""
    *_, warm, cut = read_durations(run_dir, "bulk")
    assert 2.0 < cut - warm + 0.1 < 5.0


def test_link_changes_are_recorded(run_dir: RunDir) -> None:
    changes = pd.read_parquet(run_dir.table_path("changes"))
    assert sorted(set(changes["port"])) == ["hub>sitew1", "sitew1>hub"]
    rows = changes[changes["port"] == "sitew1>hub"]
    # The netlink requests that apply a change take some virtual time.
    assert rows["time"].tolist() == pytest.approx([31.0, 40.0, 42.0, 50.5, 52.5], abs=1e-3)
    assert rows[["rate", "delay", "queue", "loss"]].values.tolist() == [
        [4e6, 0.010, QUEUE, 0], [8e6, 0.010, QUEUE, 0], [8e6, 0.110, QUEUE, 0], [8e6, 0.110, QUEUE, 1],
        [8e6, 0.110, QUEUE, 0],
    ]  # fmt: skip


@pytest.mark.exhaustive
@pytest.mark.parametrize("engine", ["sim", "virtual"])
def test_trace_sets_rate_per_direction_delay_and_loss(
    request: pytest.FixtureRequest, tmp_path: Path, engine: str
) -> None:
    """Bulk messages are sent upstream every 10 s. The third meets 5% loss, which follows Mathis et al., 1997."""
    text = "time_s,up_mbps,down_mbps,owd_ms,loss_pct\n0,8,2,10,0\n19,16,1,20,0\n29,8,2,50,5\n90,,,,\n"
    (tmp_path / "trace.csv").write_text(text)
    network = star(NORMAL, Channel(100e6, 0.001))
    event = Trace.model_validate({"trace": "trace.csv", "site": "sitew1"}, context=tmp_path).to_event(network)
    tcp = Tcp(slow_start_after_idle=False)
    run = make_scenario_run("periodic_bulk", 80, network=network, events=(event,), tcp=tcp, engine=engine)
    run_dir = execute(request, tmp_path, run)
    _, fast, lossy, *_ = read_durations(run_dir, "bulk")
    assert fast == pytest.approx(8 * WIRE_BYTES / 16e6 + 0.021, rel=0.01)
    assert read_durations(run_dir, "ctrl")[:2] == pytest.approx([0.011, 0.021], abs=3e-4)
    mathis_rate = 8 * 1448 / 0.102 * (1.5 / 0.05) ** 0.5
    # That is the steady state. The message starts with the previous one's window, between beta and 1 times the BDP and
    # the queue, which CUBIC then multiplies by beta in each round trip (RFC 9438).
    beta = 0.7
    window = (1 + beta) / 2 * (16e6 / 8 * 0.042 + QUEUE) * 1448 / 1514
    early_bytes = window / (1 - beta)
    expected = 8 * early_bytes / 8e6 + 8 * (4 * SIZE - early_bytes) / mathis_rate
    assert 0.5 < lossy / expected < 2
