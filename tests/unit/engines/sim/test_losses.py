"""Losses by chance: which segments, how long each is missed, and what they leave of a window (RFC 9438, 5681, 8985)."""

from __future__ import annotations

import math
from itertools import pairwise

import numpy as np
import pytest

from testbed.engines.sim.tcp.congestion_avoidance import Avoidance
from testbed.engines.sim.tcp.cwnd import SEGMENT, Window
from testbed.engines.sim.tcp.losses import TICK, Losses

ROUND_TRIP = 0.1


def losses(share: float, seed: int = 1) -> Losses:
    found = Losses(np.random.default_rng(seed))
    found.set_probability(share)
    return found


def test_each_segment_is_lost_with_the_links_probability_however_messages_are_cut() -> None:
    """Of a million 10,000 on average, with a standard deviation of 99.5."""
    for size in (1, 7, 1000):
        one = losses(0.01)
        lost = sum(len(list(one.lost_among(size))) for _ in range(1_000_000 // size))
        assert abs(lost - 10_000) < 4 * 99.5


def test_places_are_within_the_message_and_in_order() -> None:
    one = losses(0.3)
    for _ in range(100):
        places = list(one.lost_among(20))
        assert all(0 <= place < 20 for place in places) and all(a < b for a, b in pairwise(places))


def test_a_way_without_losses_loses_nothing_and_draws_nothing() -> None:
    one = losses(0.0)
    assert list(one.lost_among(10**9)) == []
    one.set_probability(1e-9)
    one.set_probability(0.0)
    assert list(one.lost_among(10**9)) == []


@pytest.mark.parametrize(
    ("behind", "alone", "missed"),
    # A word: a timeout. The last of several: that after the acknowledgement of the one before. With one behind it a
    # quarter of a round trip more than with several. Timers are one or two ticks late.
    [(0, True, 0.3 + 1.5 * TICK), (0, False, 0.4 + 1.5 * TICK), (1, False, 0.125 + 1.5 * TICK), (2, False, 0.1)],
)
def test_a_lost_segment_leaves_again_when_something_tells_of_it(behind: int, alone: bool, missed: float) -> None:
    assert losses(1e-12).repair_time(ROUND_TRIP, behind, alone) == pytest.approx(missed)


def test_what_is_lost_again_takes_another_round_trip_or_twice_the_timeout() -> None:
    """A half is lost once more, a quarter twice: 1 more on average, and for a word 1, 2, 4, ... timeouts."""
    one = losses(0.5)
    again = [one.repair_time(ROUND_TRIP, 5, False) / ROUND_TRIP - 1 for _ in range(20_000)]
    assert np.mean(again) == pytest.approx(1.0, abs=0.05)
    timeouts = {round(math.log2(one.repair_time(ROUND_TRIP, 0, True) / (0.3 + 1.5 * TICK)), 6) for _ in range(200)}
    assert timeouts >= {0.0, 1.0, 2.0, 3.0} and all(number == int(number) for number in timeouts)


def test_a_connection_opens_late_where_its_first_segments_are_lost() -> None:
    """Of a half there and a half back three quarters are lost: after 0, 1, 3, 7, ... s one gets through both ways."""
    one = losses(0.5)
    late = [one.handshake_delay(0.5) for _ in range(4000)]
    assert set(late) >= {0.0, 1.0, 3.0, 7.0}
    assert late.count(0.0) / 4000 == pytest.approx(0.25, abs=0.03)
    assert losses(0.0).handshake_delay(0.0) == 0.0


def mean_window(congestion: str, share: float, round_trip: float, rounds: int = 200_000) -> float:
    """Segments in a round of an endless message on average, with losses at even distances, as the laws have them."""
    law = Avoidance(congestion)
    size, sent = law.after_loss(20.0), 0
    for _ in range(rounds):
        whole = math.floor(size)
        lost = math.floor((sent + whole) * share) > math.floor(sent * share)
        sent += whole
        law.elapse(round_trip)
        size = law.after_loss(size) if lost else law.grown(size, whole, round_trip)
    return sent / rounds


@pytest.mark.parametrize("share", [1e-3, 1e-4])
def test_renos_mean_window_is_that_of_mathis(share: float) -> None:
    """Mathis et al. 1997: sqrt(3/2) / sqrt(p). Whole segments cost one or two per cent."""
    assert mean_window("reno", share, 0.1) == pytest.approx(math.sqrt(1.5 / share), rel=0.04)


def test_cubics_mean_window_is_that_of_its_standard() -> None:
    """RFC 9438, 5.1: on short ways Reno's; on long ones (C (3 + b) / (4 (1 - b)))^1/4 (RTT / p)^3/4."""
    assert mean_window("cubic", 1e-3, 0.01) == pytest.approx(math.sqrt(1.5 / 1e-3), rel=0.06)
    law = (0.4 * 3.7 / 1.2) ** 0.25 * (0.1 / 1e-5) ** 0.75
    assert mean_window("cubic", 1e-5, 0.1) == pytest.approx(law, rel=0.06)


def test_slow_start_goes_on_until_the_sender_is_told() -> None:
    """Of 40 segments the 21st is lost: by then 60 may be under way, of which 0.7 stay."""
    window = Window(ROUND_TRIP, 1e9, 1e12, "cubic", True)
    for number in range(3):
        window.begin(number * ROUND_TRIP, 0.0, full=False)
        window.use(window.size)
        if number == 2:
            window.lose(1.0, 20 * SEGMENT)
        window.acknowledged()
    assert window.repaired == 1.0
    assert window.size == 42 * SEGMENT


def test_bbr_keeps_its_window() -> None:
    window = Window(ROUND_TRIP, 1e9, 1e12, "bbr", True)
    window.begin(0.0, 0.0, full=False)
    window.use(window.size)
    window.lose(1.0, 5 * SEGMENT)
    window.acknowledged()
    assert (window.size, window.repaired) == (20 * SEGMENT, 1.0)
