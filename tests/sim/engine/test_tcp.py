"""How long messages take with slow start, worked out by hand from windows, round trips and what stands in queues.

Two workers, 10 Mbit/s and 100 ms between them: a full segment takes 1.2112 ms, 82.6 of them fill one way. Windows
are of 10, 20, 40, 80, 160 segments, 200 ms apart, while nothing is late.
"""

from __future__ import annotations

import numpy as np
import pytest

from testbed.api import Algorithm, Node, NoHyper
from testbed.engines.sim.trial import Trial, trial
from testbed.network.model import Channel
from testbed.network.presets import star
from testbed.spec.run import FlowModel
from tests.sim.engine.test_links import of_segments

SEGMENT = 1514 * 8 / 10e6
"""seconds that one takes to leave."""
DELAY, ROUND_TRIP = 0.1, 0.2
BEGIN = 5.0
"""when bulk is sent."""
FOUR_ROUNDS = 10 + 20 + 40 + 80


class Bulk(Algorithm[NoHyper]):
    """w1 sends segments to w2, and w2 to w1 if it has any to send; the times of arrival are noted."""

    sizes = (0, 0)
    word_at: float | None = None

    async def worker(self, node: Node) -> None:
        await node.send(node.peers[0], "hello", of_segments(1))  # opens both connections
        await node.sleep(BEGIN - node.now())
        acts = [self.bulk(node), self.word(node)]
        if self.sizes[1 - node.rank]:
            acts.append(self.noted(node, "bulk"))
        if self.word_at is not None and node.rank == 1:
            acts.append(self.noted(node, "word"))
        for activity in [node.spawn(act) for act in acts]:
            await activity

    async def noted(self, node: Node, tag: str) -> None:
        await node.recv(tag)
        node.note(tag, node.now())

    async def bulk(self, node: Node) -> None:
        if self.sizes[node.rank]:
            await node.send(node.peers[0], "bulk", of_segments(self.sizes[node.rank]))

    async def word(self, node: Node) -> None:
        if self.word_at is not None and node.rank == 0:
            await node.sleep(self.word_at - node.now())
            await node.send(node.peers[0], "word")


def times(name: str, forth: int, back: int = 0, word_at: float | None = None, slow_start: bool = True) -> list[float]:
    kind = type("Bulk", (Bulk,), {"sizes": (forth, back), "word_at": word_at})
    half = Channel(10e6, DELAY / 2)
    left: Trial = trial(kind, horizon=20.0, network=star([(half, half)] * 2), sim=FlowModel(slow_start))
    return [row["value"] for row in left.notes if row["name"] == name]


@pytest.mark.parametrize(("segments", "rounds", "in_the_last"), [(10, 0, 10), (11, 1, 1), (70, 2, 40), (410, 5, 100)])
def test_a_window_leaves_each_round_trip(segments: int, rounds: int, in_the_last: int) -> None:
    due = BEGIN + rounds * ROUND_TRIP + in_the_last * SEGMENT + DELAY
    assert times("bulk", segments) == [pytest.approx(due, abs=1e-6)]


def test_without_slow_start_all_leaves_at_once() -> None:
    assert times("bulk", 410, slow_start=False) == [pytest.approx(BEGIN + 410 * SEGMENT + DELAY, abs=1e-6)]


def test_a_window_that_fills_the_pipe_leaves_without_gaps() -> None:
    """From the fifth window on, which takes 194 ms, and the sixth, which is longer than a round trip."""
    due = BEGIN + 5 * ROUND_TRIP + 700 * SEGMENT + DELAY
    assert times("bulk", FOUR_ROUNDS + 160 + 700) == [pytest.approx(due, abs=1e-3)]


QUEUE = 0.1
"""seconds that a full queue takes: a link's own round trip, by default."""


@pytest.mark.parametrize("segments", [FOUR_ROUNDS + 160 + 170, FOUR_ROUNDS + 160 + 300])
def test_what_is_sent_after_a_lost_byte_arrives_once_that_is_there(segments: int) -> None:
    """Round six has 320 segments. Two leave for each that is acknowledged, so after twice the queue it is full."""
    in_queue = QUEUE / SEGMENT
    assert 2 * in_queue < 170
    lost = BEGIN + 5 * ROUND_TRIP + 2 * in_queue * SEGMENT  # leaves at that time, or would
    repaired = lost + ROUND_TRIP + QUEUE + DELAY
    assert times("bulk", segments) == [pytest.approx(repaired, abs=1e-6)]
    assert times("bulk", FOUR_ROUNDS + 160 + 165) == [pytest.approx(lost + DELAY, abs=1e-3)]  # the last that fits


def test_bulk_both_ways_holds_up_acknowledgements() -> None:
    """Round five lasts 160 segments; when its first byte is there, half the other's are still before the port."""
    late = 160 * SEGMENT - DELAY
    assert 0.09 < late < 0.10
    segments = FOUR_ROUNDS + 160 + 100
    alone = BEGIN + 5 * ROUND_TRIP + 100 * SEGMENT + DELAY
    assert times("bulk", segments, segments) == [pytest.approx(alone + late, abs=1e-6)] * 2
    assert times("bulk", segments, FOUR_ROUNDS)[-1] == pytest.approx(alone, abs=1e-6)  # the other is through before


def test_a_word_stands_behind_the_bulk_that_goes_its_way() -> None:
    moment = BEGIN + 4 * ROUND_TRIP + DELAY
    before = 160 * SEGMENT - DELAY  # seconds of round five that have not left by then
    assert times("word", FOUR_ROUNDS + 160 + 100, word_at=moment) == [pytest.approx(moment + before + DELAY, abs=2e-4)]
    assert times("word", FOUR_ROUNDS, word_at=moment) == [pytest.approx(moment + DELAY, abs=2e-4)]


def test_nothing_stands_longer_than_a_queue_holds() -> None:
    """A link's queue holds a round trip's bytes by default: 50 ms each way, so 100 ms at full rate."""
    moment = BEGIN + 4 * ROUND_TRIP + 0.01
    assert times("word", FOUR_ROUNDS + 160, word_at=moment) == [pytest.approx(moment + 0.100 + DELAY, abs=2e-4)]


def test_numbers_travel_in_segments() -> None:
    assert of_segments(10).nbytes + 48 == 10 * 1448 and of_segments(10).dtype == np.float32
