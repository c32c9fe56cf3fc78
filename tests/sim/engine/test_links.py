"""Analytic tests of simulated port counters.

A message has a 32-byte header plus tag and metadata, padded to a multiple of 16, and 4 bytes per element. Each full
1,448-byte segment occupies a 1,514-byte frame.
"""

from collections.abc import Sequence
from typing import Any

import numpy as np
import pytest

from testbed.api import Algorithm, Node, NoHyper
from testbed.engines.sim.trial import Trial, trial
from testbed.network.model import Channel
from testbed.network.presets import star, two_racks
from testbed.spec.run import FlowModel
from tests.support.segments import make_segments

FAST, SLOW = Channel(20e6, 0.010), Channel(5e6, 0.030)


class TwoWayTransfer(Algorithm[NoHyper]):
    """w1 sends 100 segments to w2 at 5.2 s, w2 sends 10 to w1 at 10.2 s, and 1 at 20.2 s."""

    async def worker(self, node: Node) -> None:
        if node.rank == 0:
            await node.sleep(5.2)
            await node.send("w2", "bulk", make_segments(100))
        elif node.rank == 1:
            for send_time, segments in ((10.2, 10), (20.2, 1)):
                await node.sleep(send_time - node.now())
                await node.send("w1", "bulk", make_segments(segments))


def get_samples(result: Trial, name: str, column: str = "bytes") -> list[int]:
    """Return the samples of a port counter in time order."""
    return [row[column] for row in result.links if row["port"] == name]


def make_steps(*changes: tuple[int, int], readings: int = 41) -> list[int]:
    """Build a step function from (first sample index, value) pairs."""
    return [([0] + [value for first, value in changes if first <= i])[-1] for i in range(readings)]


@pytest.mark.parametrize("slow_start", [True, False])
def test_counts_bytes_and_packets_per_port(slow_start: bool) -> None:
    network = star([(FAST, SLOW), (SLOW, FAST), (FAST, FAST)])
    result = trial(TwoWayTransfer, horizon=40.0, network=network, sim=FlowModel(slow_start, "flow"))
    assert [row["bytes"] for row in result.messages] == [144_800, 14_480, 1_448]
    # Ports are sampled every second and transfers take under 0.8 s, so data sent at 5.2 s appears in sample 6.
    forward = make_steps((6, 100 * 1514))
    backward = make_steps((11, 10 * 1514), (21, 11 * 1514))
    assert get_samples(result, "site1>hub") == get_samples(result, "hub>site2") == forward
    assert get_samples(result, "site2>hub") == get_samples(result, "hub>site1") == backward
    assert get_samples(result, "site3>hub") == get_samples(result, "hub>site3") == make_steps()
    assert get_samples(result, "site1>hub", "packets") == make_steps((6, 100))
    assert get_samples(result, "hub>site1", "packets") == make_steps((11, 10), (21, 11))
    assert {row["drops"] for row in result.links} == {0}
    assert len({row["port"] for row in result.links}) == 6  # unshaped LAN ports are not monitored


@pytest.mark.parametrize("slow_start", [True, False])
def test_samples_include_partial_transfers(slow_start: bool) -> None:
    """The transfer takes 10 s at 625,000 bytes/s, after two handshakes of 60 ms."""

    class LargeTransfer(Algorithm[NoHyper]):
        async def worker(self, node: Node) -> None:
            if node.rank == 0:
                await node.send("w2", "bulk", make_segments(4128))

    result = trial(
        LargeTransfer, horizon=40.0, network=star([(SLOW, FAST), (FAST, FAST)]), sim=FlowModel(slow_start, "flow")
    )
    samples = get_samples(result, "site1>hub")
    assert samples[-1] == 4128 * 1514
    assert max(np.diff(samples)) == 625_000
    if not slow_start:
        assert samples[1:10] == [625_000 * second - 75_000 for second in range(1, 10)]


def test_sampling_interval() -> None:
    result = trial(TwoWayTransfer, horizon=30.0, network=star([(FAST, FAST)] * 2))
    times = sorted({row["time"] for row in result.links})
    assert times == [30.0 * i / 40 for i in range(41)]
    assert len(result.links) == 41 * 4


def test_monitors_shaped_lan_ports() -> None:
    network = two_racks(2, Channel(100e6, 0.001), (FAST, FAST))
    result = trial(TwoWayTransfer, horizon=40.0, network=network, sim=FlowModel(model="flow"))
    assert (
        get_samples(result, "w1>rack-a")
        == get_samples(result, "rack-a>rack-b")
        == get_samples(result, "rack-b>w2")
        == make_steps((6, 100 * 1514))
    )
    backward = make_steps((11, 10 * 1514), (21, 11 * 1514))
    assert (
        get_samples(result, "w2>rack-b")
        == get_samples(result, "rack-b>rack-a")
        == get_samples(result, "rack-a>w1")
        == backward
    )
    assert get_samples(result, "server>rack-a") == get_samples(result, "rack-a>server") == make_steps()


def test_port_counters_match_message_totals() -> None:
    """Covers control messages, vectors of random size and replies, all delivered before the end."""

    class MixedTraffic(Algorithm[NoHyper]):
        async def worker(self, node: Node) -> None:
            node.publish(np.zeros(20_000, np.float32), 0)
            for _ in range(10):
                peer = node.peers[int(node.rng.integers(len(node.peers)))]
                await node.send(peer, "ping", meta={"step": 1})
                await node.send(peer, "vector", np.zeros(int(node.rng.integers(1, 50_000)), np.float32))
                await node.pull(peer)

    result = trial(MixedTraffic, workers=4, horizon=100.0, sim=FlowModel(model="flow"))
    assert len(result.messages) == 4 * 10 * 4
    for i in range(1, 5):
        for name, column in ((f"site{i}>hub", "source"), (f"hub>site{i}", "target")):
            samples = get_samples(result, name)
            assert samples == sorted(samples)
            assert samples[-1] == pytest.approx(count_wire_bytes(result.messages, column, f"w{i}"), abs=1)
            assert get_samples(result, name, "packets")[-1] == pytest.approx(samples[-1] / 1514, abs=1)


def count_wire_bytes(messages: Sequence[dict[str, Any]], column: str, name: str) -> float:
    """Return the wire bytes of all messages whose `column` equals `name`."""
    return sum(row["bytes"] for row in messages if row[column] == name) * 1514 / 1448
