"""Analytic tests of messages in flight during link changes.

Two workers share a 10 Mbit/s link with 50 ms one-way delay. The initial window is ten 1,514-byte frames.
"""

import pytest

from testbed.api import Algorithm, Node, NoHyper
from testbed.engines.sim.trial import trial
from testbed.network.dynamics import Event
from testbed.network.model import Channel
from testbed.network.presets import star
from testbed.spec.run import FlowModel
from tests.support.segments import make_segments

FRAME = 1514
FAST, SLOW = 10e6 / 8, 12e3 / 8
"""Link rates in bytes/s."""
DELAY = 0.05
START = 5.0


class Bulk(Algorithm[NoHyper]):
    """A bulk transfer from w1 to w2 at 5 s, optionally followed by a control message after `ping` seconds."""

    segments = 10
    ping: float | None = None

    async def worker(self, node: Node) -> None:
        await node.send(node.peers[0], "hello", make_segments(1))  # opens both connections
        await node.sleep(START - node.now())
        if node.rank == 0:
            task = node.spawn(node.send("w2", "bulk", make_segments(self.segments)))
            if self.ping is not None:
                await node.sleep(self.ping)
                await node.send("w2", "ping")
            await task
        else:
            for receiver in [node.spawn(self.record_arrival(node, tag)) for tag in ("bulk", "ping")]:
                await receiver

    async def record_arrival(self, node: Node, tag: str) -> None:
        if tag == "bulk" or self.ping is not None:
            await node.recv(tag)
            node.log(tag, node.now())


def measure_arrivals(
    *changes: dict[str, float], segments: int = 10, ping: float | None = None, slow_start: bool = True
) -> dict[str, float]:
    """Return arrival times by tag. All times, including those of `changes`, are relative to the transfer start."""
    algorithm = type("Bulk", (Bulk,), {"segments": segments, "ping": ping})
    events = tuple(Event("moment", (("site1", "hub"),), change | {"at": START + change["at"]}) for change in changes)
    link, fast_link = Channel(8 * FAST, DELAY), Channel(1e12)
    result = trial(
        algorithm,
        horizon=60.0,
        network=star([(link, link), (fast_link, fast_link)]),
        events=events,
        sim=FlowModel(slow_start, "flow"),
    )
    return {row["name"]: row["value"] - START for row in result.notes}


@pytest.mark.parametrize("slow_start", [True, False])
def test_rate_change_applies_immediately(slow_start: bool) -> None:
    total = 10 * FRAME
    faster = measure_arrivals({"at": -1.0, "rate": 8 * SLOW, "lasts": 5.0}, slow_start=slow_start)
    assert faster["bulk"] == pytest.approx(4.0 + (total - 4.0 * SLOW) / FAST + DELAY, abs=1e-6)
    slower = measure_arrivals({"at": 0.005, "rate": 8 * SLOW}, slow_start=slow_start)
    assert slower["bulk"] == pytest.approx(0.005 + (total - 0.005 * FAST) / SLOW + DELAY, abs=1e-6)


def test_queue_drains_at_new_rate() -> None:
    """A control message queued behind another connection's bulk data is affected by the change."""
    times = measure_arrivals({"at": -1.0, "rate": 8 * SLOW, "lasts": 5.0}, ping=2.0)
    assert times["ping"] == pytest.approx(4.0 + (10 * FRAME - 4.0 * SLOW) / FAST + DELAY, abs=2e-4)
    times = measure_arrivals({"at": 0.005, "rate": 8 * SLOW}, ping=0.004)
    # the tolerance covers the ping's transmission time
    assert times["ping"] == pytest.approx(0.005 + (10 * FRAME - 0.005 * FAST) / SLOW + DELAY, abs=0.2)


@pytest.mark.parametrize(
    ("at", "rtt"),
    # The first byte arrives after 50 ms, and its ACK releases the eleventh segment.
    [(0.020, 0.050 + 0.200), (0.070, 0.050 + 0.050)],
)
def test_delay_increase_affects_only_later_packets(at: float, rtt: float) -> None:
    expected = rtt + FRAME / FAST + 0.200
    assert measure_arrivals({"at": at, "delay": 0.200}, segments=11)["bulk"] == pytest.approx(expected, abs=1e-6)


def test_delay_decrease_preserves_order() -> None:
    """Ten segments are sent within 12.1 ms with the old delay; the eleventh is delivered after them."""
    last = 10 * FRAME / FAST
    assert measure_arrivals({"at": 0.020, "delay": 0.001}, segments=11)["bulk"] == pytest.approx(last + DELAY, abs=1e-6)
    mid_transfer = measure_arrivals({"at": 0.006, "delay": 0.001})["bulk"]
    assert mid_transfer == pytest.approx(0.006 + DELAY, abs=1e-6)
    assert measure_arrivals({"at": 0.020, "delay": 0.040}, segments=11)["bulk"] == pytest.approx(
        0.050 + 0.040 + FRAME / FAST + 0.040, abs=1e-6
    )
