"""Analytic tests of the packet model.

The path is one link of 10 Mbit/s and 100 ms one-way delay, on which a full segment takes 1.2112 ms. TCP sends packets
of two segments at this rate. A packet leaves the token bucket at the start of its transmission time, and an idle bucket
holds one frame plus 10 microseconds.
"""

import math
from dataclasses import replace
from functools import partial
from itertools import chain
from pathlib import Path
from random import Random

import numpy as np
import pytest

from testbed.api import Algorithm, Node, NoHyper
from testbed.engines.sim.packet import build, runtime
from testbed.engines.sim.trial import Trial, trial
from testbed.network.dynamics import Event
from testbed.network.model import Channel, Tcp
from testbed.network.presets import star
from tests.support.segments import make_segments

SEGMENT_TIME, DELAY, RTT = 1514 * 8 / 10e6, 0.1, 0.2
LINK = Channel(10e6, DELAY)


def transfer(schedule: list[tuple[float, int]], channel: Channel = LINK, workers: int = 1, **changes: object) -> Trial:
    """Send messages from the server to every worker, given their times and sizes in segments."""

    class Transfer(Algorithm[NoHyper]):
        roles = ("server",)

        async def server(self, node: Node) -> None:
            for time, segments in schedule:
                await node.sleep(time - node.now())
                await node.broadcast(node.workers, "bulk", make_segments(segments))
                node.log("written", node.now())

        async def worker(self, node: Node) -> None:
            pass

    return trial(Transfer, horizon=200.0, network=star([(channel, channel)] * workers), **changes)


def get_latencies(result: Trial) -> list[float]:
    return [row["arrived"] - row["sent"] for row in result.messages]


def get_total(result: Trial, port: str, column: str) -> int:
    return [row[column] for row in result.links if row["port"] == port][-1]


@pytest.mark.exhaustive
def test_compiled_module_matches_its_sources() -> None:
    assert build.compile_module() == build.MODULE_FILE.read_bytes(), build.__doc__


def test_build_refuses_another_compiler(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(build.metadata, "version", lambda name: "0.16.0")
    with pytest.raises(SystemExit, match=r"found 0\.16\.0; run: pip install ziglang==0\.17\.1"):
        build.main()


@pytest.mark.parametrize("file", ["pyproject.toml", "testbed/setup/constraints.txt"])
def test_compiler_is_pinned(file: str) -> None:
    assert f"ziglang=={build.COMPILER_VERSION}" in (Path(__file__).parents[3] / file).read_text()


@pytest.mark.parametrize(("segments", "rounds", "last_window"), [(10, 0, 10), (30, 1, 20), (70, 2, 40)])
def test_slow_start_doubles_the_window(segments: int, rounds: int, last_window: int) -> None:
    """The last window is transmitted without a pause."""
    expected = rounds * RTT + DELAY + last_window * SEGMENT_TIME
    assert get_latencies(transfer([(1.0, segments)])) == [pytest.approx(expected, abs=0.1 * SEGMENT_TIME)]


@pytest.mark.parametrize(("restart", "rounds"), [(True, 2), (False, 0)])
def test_restart_after_idle(restart: bool, rounds: int) -> None:
    result = transfer([(1.0, 70), (20.0, 40)], tcp=Tcp(slow_start_after_idle=restart))
    assert (get_latencies(result)[1] - DELAY) // RTT == rounds


def test_counts_data_and_acknowledgements() -> None:
    """Four packets have two segments. The last two segments have a packet each."""
    result = transfer([(1.0, 10)])
    assert [get_total(result, "hub>site1", column) for column in ("bytes", "packets", "drops")] == [15140, 10, 0]
    assert [get_total(result, "site1>hub", column) for column in ("bytes", "packets", "drops")] == [6 * 66, 6, 0]


@pytest.mark.parametrize("congestion", ["cubic", "reno"])
def test_long_transfer_fills_the_link_despite_overflow(congestion: str) -> None:
    result = transfer([(1.0, 10_000)], replace(LINK, delay=0.01), tcp=Tcp(congestion))
    assert get_latencies(result) == [pytest.approx(10_000 * SEGMENT_TIME, rel=0.02)]
    assert get_total(result, "hub>site1", "drops") > 0


def test_tail_drop_waits_for_a_loss_probe() -> None:
    """The queue holds eight of ten segments. The probe follows the last ACK by two RTTs and reveals the other loss."""
    result = transfer([(1.0, 10)], replace(LINK, queue=8 * 1514))
    assert get_total(result, "hub>site1", "drops") == 2
    assert RTT + 2 * RTT + RTT + DELAY < get_latencies(result)[0] < 4.5 * RTT + DELAY


def test_receive_buffer_limits_the_window() -> None:
    """At most half of the buffer is sent per RTT."""
    result = transfer([(1.0, 2000)], tcp=Tcp(buffer=100 * 1448))
    assert 2000 / 50 * RTT < get_latencies(result)[0] < 2 * 2000 / 50 * RTT


def test_send_blocks_until_the_message_fits_in_the_buffer() -> None:
    result = transfer([(1.0, 1000)], replace(LINK, delay=0.001), tcp=Tcp(buffer=100 * 1448))
    assert result.notes[0]["value"] == pytest.approx(1 + 900 * SEGMENT_TIME, abs=0.05)


def test_retransmission_timeout_backs_off_during_an_outage() -> None:
    """Retransmissions follow after about 0.22 s times 1, 3, 7, 15, 31 and 63, of which the last gets through."""
    outage = Event("moment", (("site1", "hub"),), {"at": 0.5, "loss": 1.0, "lasts": 10.0})
    result = transfer([(1.0, 1)], replace(LINK, delay=0.005), events=(outage,))
    assert get_latencies(result) == [pytest.approx(63 * 0.22, rel=0.1)]


def test_queue_drains_at_a_new_rate() -> None:
    """The rate falls tenfold just after the first packet has left, so all ten segments take ten times as long."""
    slower = Event("moment", (("site1", "hub"),), {"at": 1 + DELAY + 1e-6, "rate": 1e6})
    result = transfer([(1.0, 10)], replace(LINK, queue=100_000), events=(slower,))
    assert get_latencies(result) == [pytest.approx(DELAY + 100 * SEGMENT_TIME, abs=0.2 * SEGMENT_TIME)]


@pytest.mark.parametrize("loss", [0.01, 0.3])
def test_delivers_everything_in_order_and_repeats_exactly(loss: float) -> None:
    schedule = [(1.0, int(size)) for size in np.random.default_rng(0).integers(1, 8, 10)]
    runs = [transfer(schedule, Channel(10e6, 0.002, 8000, loss), seed=seed).messages for seed in (1, 1, 2)]
    assert runs[0] == runs[1] != runs[2]
    assert all([row["bytes"] for row in run] == [1448 * size for _, size in schedule] for run in runs)


def test_broadcast_exceeds_the_exchange_buffer(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(runtime, "CAPACITY", 64)
    assert get_latencies(transfer([(1.0, 1)], workers=50)) == pytest.approx([DELAY + SEGMENT_TIME] * 50)


def test_public_wasmtime_call_gives_the_same_result(monkeypatch: pytest.MonkeyPatch) -> None:
    expected = transfer([(1.0, 70)]).messages
    monkeypatch.delattr(runtime.ctypes, "PyDLL")
    assert transfer([(1.0, 70)]).messages == expected


def test_exhausted_memory_is_reported() -> None:
    core = runtime.Core()
    core._store.set_limits(memory_size=1 << 20)
    core.submit(0.0, (runtime.SETUP, 100_000, 1, 1448, 10, True, True))
    with pytest.raises(runtime.PacketModelError, match="model: flow"):
        core.advance(math.inf)


def test_connections_recover_from_any_mix_of_loss_overflow_and_outages() -> None:
    """Five connections share four random ports, which change at random and are finally repaired."""
    for seed in range(300):
        rng, core = Random(seed), runtime.Core()

        def draw(low: float, high: float, rng: Random = rng) -> float:
            return low * (high / low) ** rng.random()

        def configure(time: float, port: int, loss: float, core: runtime.Core = core, rng: Random = rng) -> None:
            delay, queue = rng.choice([0, draw(1e-5, 0.3)]), draw(mss + 152, 1e6)  # noqa: B023
            flags = port < on_host, rng.random() < 0.5  # noqa: B023
            core.submit(time, (runtime.CONFIGURE_PORT, port, draw(1e4, 1e9), delay, queue, loss, *flags))

        mss, on_host = rng.choice([524, 1448, 1448, 8948]), rng.choice([0, 2, 4])
        segments = min(rng.choice([1, 10, 45]), 65536 // mss)
        core.submit(0.0, (runtime.SETUP, 4, seed, mss, segments, seed % 2, seed % 3))
        for port in range(4):
            configure(0.0, port, rng.choice([0, 0.01, 0.1]))
        for _ in range(5):
            buffer, (a, b, c) = int(draw(1e4, 1e7)), rng.sample(range(4), 3)
            options = rng.random() < 0.5, buffer, buffer, rng.random() < 0.3, rng.choice([math.inf, draw(1e4, 1e9)])
            core.submit(0.0, (runtime.CONNECT, *options, 2, a, b, 1, c))
        time, connections = 0.0, rng.choices(range(5), k=20)
        for connection in connections:
            time += draw(1e-4, 3)
            configure(time, rng.randrange(4), rng.choice([0, 0, 0.05, 1]))
            size = int(draw(48, 3e5))
            core.submit(time, (runtime.WRITE_MESSAGE, connection, size, rng.choice([0, size % mss])))
        for port in range(4):
            configure(time, port, 0)
        notifications = chain.from_iterable(iter(partial(core.advance, 1e5), []))
        assert sorted(item // 4 for item in notifications if item % 4 == runtime.DELIVERED) == sorted(connections), seed
