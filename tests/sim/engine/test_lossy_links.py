"""What losses by chance do to simulated messages, against counts and times that were worked out by hand."""

from __future__ import annotations

import numpy as np
import pytest

from testbed.api import Algorithm, Node, NoHyper
from testbed.engines.sim.tcp.losses import TICK
from testbed.engines.sim.trial import trial
from testbed.network.dynamics import Event
from testbed.network.model import Channel, Network, Tcp
from testbed.network.presets import star
from testbed.spec.run import FlowModel
from tests.sim.engine.test_links import of_segments

DELAY = 0.010
"""seconds, one way between the two workers."""


def lossy(loss: float, rate: float = 100e6) -> Network:
    """Two workers, with losses on the way from w1 only."""
    up, down = Channel(rate, DELAY / 2, loss=loss), Channel(rate, DELAY / 2)
    return star([(up, down), (down, down)])


class OneByOne(Algorithm[NoHyper]):
    """w1 sends messages to w2, one each second."""

    segments, messages = 0, 1000

    async def worker(self, node: Node) -> None:
        for number in range(self.messages if node.rank == 0 else 0):
            await node.sleep(number + 1 - node.now())
            segments = self.segments if number else min(1, self.segments)
            await node.send("w2", "message", of_segments(segments) if segments else None)


def times(network: Network, segments: int = 0, messages: int = 1000, **settings: object) -> np.ndarray:
    """Seconds that each message took but the first, which opens the connection."""
    kind = type("OneByOne", (OneByOne,), {"segments": segments, "messages": messages + 1})
    left = trial(kind, horizon=messages + 100.0, network=network, **settings)
    return np.array([row["arrived"] - row["sent"] for row in left.messages if row["tag"] == "message"][1:])


def test_a_lost_word_comes_after_a_timeout() -> None:
    """Of 2,000 with a chance of 5 % about 100, with a standard deviation of 10: after a round trip and 0.2 s."""
    found = times(lossy(0.05), messages=2000)
    late = found[found > 2 * DELAY]
    assert len(late) == pytest.approx(100, abs=40)
    assert late.min() == pytest.approx(DELAY + 2 * DELAY + 0.2 + 1.5 * TICK, abs=1e-4)


def test_the_seed_says_which_segments_are_lost() -> None:
    first, again, other = (times(lossy(0.02), 20, 50, seed=seed) for seed in (1, 1, 2))
    assert (first == again).all() and (first != other).any()


def test_a_long_message_takes_as_long_as_mathis_says() -> None:
    """50,000 segments in windows of sqrt(3/2) / sqrt(0.001), which is 39: a tenth of what the link carries."""
    rounds = 50_000 / (1.5 / 1e-3) ** 0.5
    for congestion in ("reno", "cubic"):
        (found,) = times(lossy(1e-3, 200e6), 50_000, 1, tcp=Tcp(congestion))
        assert found == pytest.approx(rounds * 2 * DELAY, rel=0.15)


def test_four_streams_carry_four_times_as_much_where_losses_decide() -> None:
    """Each has a quarter of the segments and a window of 39, as above. The last one to end decides."""
    (found,) = times(lossy(1e-3, 200e6), 100_000, 1, tcp=Tcp(streams=4))
    assert found == pytest.approx(25_000 / (1.5 / 1e-3) ** 0.5 * 2 * DELAY, rel=0.25)


def test_losses_of_an_event_last_as_long_as_it_does() -> None:
    spell = Event("moment", (("site1", "hub"),), {"at": 300.5, "lasts": 100.0, "loss": 0.5})
    found = times(lossy(0.0), messages=600, events=(spell,))
    late = np.flatnonzero(found > 2 * DELAY) + 2.0  # when they were sent
    assert late.min() > 300 and len(late) > 25
    assert late.max() < 400 + found.max()  # behind a message that is still missed


def test_without_tcps_windows_nothing_is_lost() -> None:
    assert times(lossy(0.5), messages=100, sim=FlowModel(slow_start=False)).max() < 2 * DELAY
