"""What becomes of simulated messages that are under way while their link changes, worked out by hand.

10 Mbit/s and 50 ms between two workers; a full segment is 1,514 bytes on the wire. The first window has ten of them.
"""

from __future__ import annotations

import pytest

from testbed.api import Algorithm, Node, NoHyper
from testbed.engines.sim.trial import trial
from testbed.network.dynamics import Event
from testbed.network.model import Channel
from testbed.network.presets import star
from testbed.spec.run import FlowModel
from tests.sim.engine.test_links import of_segments

FRAME = 1514
FAST, SLOW = 10e6 / 8, 12e3 / 8
"""bytes/s"""
DELAY = 0.05
BEGIN = 5.0


class Bulk(Algorithm[NoHyper]):
    """w1 sends so many segments to w2 at 5 s, and a word `word` seconds later; the times of arrival are noted."""

    segments = 10
    word: float | None = None

    async def worker(self, node: Node) -> None:
        await node.send(node.peers[0], "hello", of_segments(1))  # opens both connections
        await node.sleep(BEGIN - node.now())
        if node.rank == 0:
            sending = node.spawn(node.send("w2", "bulk", of_segments(self.segments)))
            if self.word is not None:
                await node.sleep(self.word)
                await node.send("w2", "word")
            await sending
        else:
            for noting in [node.spawn(self.noted(node, tag)) for tag in ("bulk", "word")]:
                await noting

    async def noted(self, node: Node, tag: str) -> None:
        if tag == "bulk" or self.word is not None:
            await node.recv(tag)
            node.note(tag, node.now())


def arrivals(
    *happens: dict[str, float], segments: int = 10, word: float | None = None, slow_start: bool = True
) -> dict[str, float]:
    """Seconds after the bulk was sent, by tag; `happens` to the only link between the two, `at` after that too."""
    kind = type("Bulk", (Bulk,), {"segments": segments, "word": word})
    events = tuple(Event("moment", (("site1", "hub"),), one | {"at": BEGIN + one["at"]}) for one in happens)
    link, here = Channel(8 * FAST, DELAY), Channel(1e12)
    left = trial(
        kind, horizon=60.0, network=star([(link, link), (here, here)]), events=events, sim=FlowModel(slow_start)
    )
    return {row["name"]: row["value"] - BEGIN for row in left.notes}


@pytest.mark.parametrize("slow_start", [True, False])
def test_bytes_flow_at_the_new_rate_from_the_moment_of_a_change(slow_start: bool) -> None:
    whole = 10 * FRAME
    faster = arrivals({"at": -1.0, "rate": 8 * SLOW, "lasts": 5.0}, slow_start=slow_start)
    assert faster["bulk"] == pytest.approx(4.0 + (whole - 4.0 * SLOW) / FAST + DELAY, abs=1e-6)
    slower = arrivals({"at": 0.005, "rate": 8 * SLOW}, slow_start=slow_start)
    assert slower["bulk"] == pytest.approx(0.005 + (whole - 0.005 * FAST) / SLOW + DELAY, abs=1e-6)


def test_what_stands_in_a_queue_leaves_at_the_new_rate_too() -> None:
    """A word that came behind the bulk of another connection, two seconds before the rate is restored."""
    found = arrivals({"at": -1.0, "rate": 8 * SLOW, "lasts": 5.0}, word=2.0)
    assert found["word"] == pytest.approx(4.0 + (10 * FRAME - 4.0 * SLOW) / FAST + DELAY, abs=2e-4)
    found = arrivals({"at": 0.005, "rate": 8 * SLOW}, word=0.004)
    assert found["word"] == pytest.approx(0.005 + (10 * FRAME - 0.005 * FAST) / SLOW + DELAY, abs=0.2)  # its own frame


@pytest.mark.parametrize(
    ("at", "there_and_back"),
    # The first byte arrives after 50 ms, and its acknowledgement lets the eleventh segment leave.
    [(0.020, 0.050 + 0.200), (0.070, 0.050 + 0.050)],
)
def test_a_delay_that_grows_holds_for_what_sets_out_from_then_on(at: float, there_and_back: float) -> None:
    due = there_and_back + FRAME / FAST + 0.200
    assert arrivals({"at": at, "delay": 0.200}, segments=11)["bulk"] == pytest.approx(due, abs=1e-6)


def test_nothing_overtakes_what_is_under_way_when_a_delay_shrinks() -> None:
    """Ten segments have left after 12.1 ms, all on the long way; the eleventh comes sooner and waits for them."""
    last = 10 * FRAME / FAST
    assert arrivals({"at": 0.020, "delay": 0.001}, segments=11)["bulk"] == pytest.approx(last + DELAY, abs=1e-6)
    in_between = arrivals({"at": 0.006, "delay": 0.001})["bulk"]
    assert in_between == pytest.approx(0.006 + DELAY, abs=1e-6)
    assert arrivals({"at": 0.020, "delay": 0.040}, segments=11)["bulk"] == pytest.approx(
        0.050 + 0.040 + FRAME / FAST + 0.040, abs=1e-6
    )
