"""Analytic tests of the flow model's transfer times with slow start and queueing.

The path has 10 Mbit/s and 100 ms one-way delay, so a segment takes 1.2112 ms and 82.6 segments fill one direction.
Without queueing, windows of 10, 20, 40, 80 and 160 segments are sent 200 ms apart.
"""

import numpy as np
import pytest

from testbed.api import Algorithm, Node, NoHyper
from testbed.engines.sim.trial import Trial, trial
from testbed.network.model import Channel
from testbed.network.presets import star
from testbed.spec.run import FlowModel
from tests.support.segments import make_segments

SEGMENT_TIME = 1514 * 8 / 10e6
"""Transmission time of one segment in seconds."""
DELAY, RTT = 0.1, 0.2
START = 5.0
"""Start time of the bulk transfers."""
FOUR_ROUNDS = 10 + 20 + 40 + 80


class Bulk(Algorithm[NoHyper]):
    """Bulk transfers between two workers, with an optional control message from w1."""

    sizes = (0, 0)
    ping_at: float | None = None

    async def worker(self, node: Node) -> None:
        await node.send(node.peers[0], "hello", make_segments(1))  # opens both connections
        await node.sleep(START - node.now())
        coroutines = [self.send_bulk(node), self.ping(node)]
        if self.sizes[1 - node.rank]:
            coroutines.append(self.record_arrival(node, "bulk"))
        if self.ping_at is not None and node.rank == 1:
            coroutines.append(self.record_arrival(node, "ping"))
        for task in [node.spawn(coroutine) for coroutine in coroutines]:
            await task

    async def record_arrival(self, node: Node, tag: str) -> None:
        await node.recv(tag)
        node.log(tag, node.now())

    async def send_bulk(self, node: Node) -> None:
        if self.sizes[node.rank]:
            await node.send(node.peers[0], "bulk", make_segments(self.sizes[node.rank]))

    async def ping(self, node: Node) -> None:
        if self.ping_at is not None and node.rank == 0:
            await node.sleep(self.ping_at - node.now())
            await node.send(node.peers[0], "ping")


def measure_arrivals(
    name: str, forward: int, backward: int = 0, ping_at: float | None = None, slow_start: bool = True
) -> list[float]:
    algorithm = type("Bulk", (Bulk,), {"sizes": (forward, backward), "ping_at": ping_at})
    channel = Channel(10e6, DELAY / 2)
    result: Trial = trial(
        algorithm, horizon=20.0, network=star([(channel, channel)] * 2), sim=FlowModel(slow_start, "flow")
    )
    return [row["value"] for row in result.notes if row["name"] == name]


@pytest.mark.parametrize(("segments", "rounds", "last_window"), [(10, 0, 10), (11, 1, 1), (70, 2, 40), (410, 5, 100)])
def test_sends_one_window_per_rtt(segments: int, rounds: int, last_window: int) -> None:
    expected = START + rounds * RTT + last_window * SEGMENT_TIME + DELAY
    assert measure_arrivals("bulk", segments) == [pytest.approx(expected, abs=1e-6)]


def test_sends_at_line_rate_without_slow_start() -> None:
    assert measure_arrivals("bulk", 410, slow_start=False) == [
        pytest.approx(START + 410 * SEGMENT_TIME + DELAY, abs=1e-6)
    ]


def test_window_above_bdp_saturates_link() -> None:
    """The fifth window takes 194 ms, and the sixth takes longer than one RTT."""
    expected = START + 5 * RTT + 700 * SEGMENT_TIME + DELAY
    assert measure_arrivals("bulk", FOUR_ROUNDS + 160 + 700) == [pytest.approx(expected, abs=1e-3)]


QUEUE_DELAY = 0.1
"""Drain time of a full queue in seconds, which defaults to the RTT of its link."""


@pytest.mark.parametrize("segments", [FOUR_ROUNDS + 160 + 170, FOUR_ROUNDS + 160 + 300])
def test_loss_causes_head_of_line_blocking(segments: int) -> None:
    """Round six has 320 segments. Two are sent per ACK, so the queue overflows after twice its size."""
    queue_size = QUEUE_DELAY / SEGMENT_TIME
    assert 2 * queue_size < 170
    drop_time = START + 5 * RTT + 2 * queue_size * SEGMENT_TIME  # nominal send time of the dropped segment
    recovered_at = drop_time + RTT + QUEUE_DELAY + DELAY
    assert measure_arrivals("bulk", segments) == [pytest.approx(recovered_at, abs=1e-6)]
    # largest transfer without loss
    assert measure_arrivals("bulk", FOUR_ROUNDS + 160 + 165) == [pytest.approx(drop_time + DELAY, abs=1e-3)]


def test_reverse_traffic_delays_acks() -> None:
    """When the first byte of round five arrives, half of the peer's 160 segments are still queued."""
    ack_delay = 160 * SEGMENT_TIME - DELAY
    assert 0.09 < ack_delay < 0.10
    segments = FOUR_ROUNDS + 160 + 100
    baseline = START + 5 * RTT + 100 * SEGMENT_TIME + DELAY
    assert measure_arrivals("bulk", segments, segments) == [pytest.approx(baseline + ack_delay, abs=1e-6)] * 2
    # the reverse transfer finishes first
    assert measure_arrivals("bulk", segments, FOUR_ROUNDS)[-1] == pytest.approx(baseline, abs=1e-6)


def test_control_message_queues_behind_bulk_data() -> None:
    ping_at = START + 4 * RTT + DELAY
    backlog = 160 * SEGMENT_TIME - DELAY  # remaining transmission time of round five
    assert measure_arrivals("ping", FOUR_ROUNDS + 160 + 100, ping_at=ping_at) == [
        pytest.approx(ping_at + backlog + DELAY, abs=2e-4)
    ]
    assert measure_arrivals("ping", FOUR_ROUNDS, ping_at=ping_at) == [pytest.approx(ping_at + DELAY, abs=2e-4)]


def test_queue_size_bounds_queueing_delay() -> None:
    """The default queue holds one bandwidth-delay product, or 100 ms at line rate."""
    ping_at = START + 4 * RTT + 0.01
    assert measure_arrivals("ping", FOUR_ROUNDS + 160, ping_at=ping_at) == [
        pytest.approx(ping_at + 0.100 + DELAY, abs=2e-4)
    ]


def test_make_segments_fills_segments_exactly() -> None:
    assert make_segments(10).nbytes + 48 == 10 * 1448 and make_segments(10).dtype == np.float32
