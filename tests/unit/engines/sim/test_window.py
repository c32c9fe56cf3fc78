"""The window of a connection, against what RFC 6928, 2861 and 9438 and Linux's HyStart give by hand, in segments."""

from __future__ import annotations

import math

import pytest

from testbed.engines.sim.tcp.cwnd import SEGMENT, Window

ROUND_TRIP = 0.1
"""seconds; a round is late from 12.5 ms on, and a timeout is 0.3 s."""
LATE = 0.013
ENDLESS = 1e6
"""segments; of a pipe and a queue that no test fills."""


def window(
    product: float = ENDLESS, queue: float = ENDLESS, congestion: str = "cubic", restart: bool = True,
    round_trip: float = ROUND_TRIP,
) -> Window:  # fmt: skip
    """`product` segments are under way at full rate, `queue` segments fit before the slowest port."""
    return Window(round_trip, product * SEGMENT / round_trip, queue * SEGMENT, congestion, restart)


def rounds(window: Window, count: int, late: float = 0.0, used: float | None = None) -> list[float]:
    """Sizes after each of some rounds, which use up the window or `used` segments."""
    sizes = []
    for number in range(count):
        window.begin(number * ROUND_TRIP, late, full=False)
        window.use(window.size if used is None else used * SEGMENT)
        window.acknowledged()
        sizes.append(window.size / SEGMENT)
    return sizes


def grown(segments: float, **settings: object) -> Window:
    """A window of 10 x 2^n segments that is still in slow start, used up to the last byte at 10 s."""
    found = window(**settings)  # type: ignore[arg-type]
    rounds(found, round(math.log2(segments / 10)))
    assert found.size == segments * SEGMENT
    found.begin(10.0, 0.0, full=False)
    found.use(found.size)
    return found


def test_a_window_that_is_used_up_doubles_each_round() -> None:
    assert rounds(window(), 5) == [20, 40, 80, 160, 320]


@pytest.mark.parametrize(("used", "after"), [(3, 10), (5, 10), (7, 14), (10, 20)])
def test_a_lone_round_says_nothing_about_more_than_twice_its_bytes(used: float, after: float) -> None:
    assert rounds(window(), 1, used=used) == [after]


def test_a_later_round_adds_what_it_used() -> None:
    found = window()
    assert rounds(found, 1) == [20]
    assert rounds(found, 2, used=5) == [25, 30]


def test_bbr_is_never_larger_than_what_fits_under_way_and_into_the_queue() -> None:
    assert rounds(window(20, 15, congestion="bbr"), 4) == [20, 35, 35, 35]
    assert rounds(window(2, 1, congestion="bbr"), 2) == [10, 10]  # nor smaller than the first one


def test_room_is_what_the_round_has_not_used() -> None:
    found = window()
    assert found.room == 0  # there is no round yet
    found.begin(0.0, 0.0, full=False)
    assert found.room == 10 * SEGMENT
    found.use(4 * SEGMENT)
    assert found.room == 6 * SEGMENT


def test_a_round_lasts_a_round_trip_and_what_stands_in_the_queues_of_both_ways() -> None:
    found = window()
    found.begin(2.0, 0.030, full=False)
    assert found.ack_due == pytest.approx(2.0 + 0.030 + 0.1)
    found.ack_delay = 0.007
    assert found.ack_due == pytest.approx(2.0 + 0.030 + 0.1 + 0.007)


@pytest.mark.parametrize(
    ("pause", "after"),
    # Once a round trip and a timeout of 0.3 s have passed, half of it for each timeout, but never below ten.
    [(0.15, 160), (0.39, 160), (0.41, 80), (0.71, 40), (1.01, 20), (1.31, 10), (90.0, 10)],
)
def test_a_pause_halves_the_window_once_per_timeout(pause: float, after: float) -> None:
    found = grown(80)
    found.resume(10.0 + pause, last_used=10.0)
    assert found.size == after * SEGMENT  # 80 were acknowledged first, which made it 160
    assert found.room == 0


def test_a_pause_leaves_the_window_where_the_file_says_so() -> None:
    found = grown(80, restart=False)
    found.resume(100.0, last_used=10.0)
    assert found.size == 160 * SEGMENT


def test_a_message_that_comes_before_the_acknowledgement_goes_on_in_the_round() -> None:
    found = window()
    found.begin(1.0, 0.0, full=False)
    found.use(4 * SEGMENT)
    found.resume(1.05, last_used=1.01)
    assert (found.room, found.begun) == (6 * SEGMENT, 1.0)


def test_bbr_has_its_rate_from_before_a_pause() -> None:
    found = grown(80, congestion="bbr")
    found.resume(100.0, last_used=10.0)
    assert found.size == 160 * SEGMENT


def test_one_message_right_after_the_other_is_as_one() -> None:
    found = window()
    found.begin(1.0, 0.0, full=False)
    found.use(4 * SEGMENT)
    found.resume(9.0, last_used=9.0)
    assert (found.room, found.begun) == (6 * SEGMENT, 1.0)


def test_slow_start_goes_on_after_a_pause() -> None:
    found = grown(80)
    found.resume(100.0, last_used=10.0)
    assert rounds(found, 5) == [20, 40, 80, 160, 320]  # no loss has set a threshold


def test_a_late_round_ends_slow_start_forty_segments_on() -> None:
    found = window()
    rounds(found, 1)
    assert rounds(found, 1, late=LATE) == [40]  # at 20 segments: the threshold is 60
    assert rounds(found, 1) == [60]
    assert rounds(found, 1)[0] == pytest.approx(60 + 9 / 17)


@pytest.mark.parametrize(
    ("round_trip", "bound"), [(0.016, 0.004), (0.032, 0.004), (0.080, 0.010), (0.128, 0.016), (0.300, 0.016)]
)
def test_late_is_an_eighth_of_the_round_trip_within_bounds(round_trip: float, bound: float) -> None:
    def ends(late: float) -> bool:
        found = window(round_trip=round_trip)
        rounds(found, 1)
        rounds(found, 1, late=late)
        return rounds(found, 3)[-1] < 320

    assert not ends(bound - 1e-6)
    assert ends(bound + 1e-6)


def test_a_late_way_back_counts_too() -> None:
    found = window()
    rounds(found, 1)
    found.begin(1.0, 0.007, full=False)
    found.ack_delay = 0.007
    found.use(found.size)
    found.acknowledged()
    assert rounds(found, 3)[-1] < 80


def test_windows_below_sixteen_segments_and_other_congestion_controls_do_not_heed_delays() -> None:
    assert rounds(window(), 1, late=1.0) == [20]
    for congestion in ("reno", "bbr"):
        assert rounds(window(congestion=congestion), 5, late=1.0) == [20, 40, 80, 160, 320]


def after_slow_start(round_trip: float) -> Window:
    """A window of 60 segments that has just reached its threshold."""
    found = window(round_trip=round_trip)
    rounds(found, 1)
    rounds(found, 1, late=0.017)
    assert rounds(found, 1) == [60]
    return found


def test_cubic_grows_by_its_curve_where_round_trips_are_long() -> None:
    sizes = rounds(after_slow_start(1.0), 4)
    # 60 + 0.4 t^3 after t = 1, 2, 3, 4 s; at first 9/17 of a segment per round trip is more.
    assert sizes == pytest.approx([60 + 9 / 17, 60 + 3.2, 60 + 10.8, 60 + 25.6])


def test_cubic_grows_by_half_a_window_at_most() -> None:
    sizes = rounds(after_slow_start(10.0), 2)
    assert sizes == pytest.approx([90, 135])  # the curve says 460 and 3,260


def test_cubic_grows_as_fast_as_reno_would_where_round_trips_are_short() -> None:
    sizes = rounds(after_slow_start(0.1), 20)
    assert sizes == pytest.approx([60 + 9 / 17 * (number + 1) for number in range(20)])


def test_after_slow_start_a_round_that_was_not_used_up_adds_nothing() -> None:
    found = after_slow_start(1.0)
    assert rounds(found, 3, used=59) == [60, 60, 60]


def test_after_a_pause_slow_start_ends_at_three_quarters_of_the_window() -> None:
    found = after_slow_start(0.1)
    assert rounds(found, 50)[-1] == pytest.approx(60 + 0.4 * 5**3)  # 110
    found.begin(100.0, 0.0, full=False)
    found.use(SEGMENT)
    found.resume(200.0, last_used=100.0)
    assert found.size == 10 * SEGMENT
    assert rounds(found, 4) == pytest.approx([20, 40, 80, 0.75 * 110])
    assert rounds(found, 1)[0] == pytest.approx(60 + 0.4 * 5.1**3)  # CUBIC's curve, which stood still meanwhile


def test_a_round_that_stands_behind_its_own_bytes_is_late() -> None:
    """80 segments are under way at full rate, so that 160 take two round trips."""
    assert rounds(window(product=80), 6) == [20, 40, 80, 160, 200, pytest.approx(200 + 9 / 17)]


def test_a_train_of_acknowledgements_that_is_half_a_round_trip_long_ends_slow_start() -> None:
    """400 under way: 320 acknowledgements take 80 ms of 100; within half a round trip 200 of them come."""
    assert rounds(window(product=400), 6)[3:] == [160, 320, 520]
    # At half the rate, five segments take 2.5 ms, and acknowledgements come too far apart to be a train.
    assert rounds(window(product=400, round_trip=0.2), 6)[3:] == [160, 320, 640]


def in_slow_start_to(segments: float, **settings: object) -> Window:
    """82 segments fill the way and 82 the queue; the window has just grown to so many and a round begins at 20 s."""
    found = window(82, 82, **settings)  # type: ignore[arg-type]
    while found.size < segments * SEGMENT:
        rounds(found, 1)
    assert found.size == segments * SEGMENT
    found.begin(20.0, 0.0, full=True)
    return found


def test_a_window_that_fits_into_way_and_queue_loses_nothing() -> None:
    found = in_slow_start_to(160)
    found.use(160 * SEGMENT)
    assert found.repaired == -math.inf


def test_a_byte_that_finds_the_queue_full_arrives_when_it_was_sent_again() -> None:
    """160 are under way. Two leave for each that is acknowledged: after eight, 164 are under way, which is all."""
    found = in_slow_start_to(200)
    found.use(8 * SEGMENT)
    assert found.repaired == -math.inf
    found.use(SEGMENT)
    leaves = 20.0 + 8 * SEGMENT / (82 * SEGMENT / ROUND_TRIP)
    # There and back tells of the loss; then it is behind a full queue, which takes 0.1 s, and half a round trip away.
    assert found.repaired == pytest.approx(leaves + 0.1 + 0.1 + 0.05)


@pytest.mark.parametrize(("congestion", "kept"), [("cubic", 0.7), ("reno", 0.5)])
def test_a_loss_is_repaired_for_two_rounds_and_leaves_a_share_of_what_fits(congestion: str, kept: float) -> None:
    found = in_slow_start_to(200 if congestion == "cubic" else 320, congestion=congestion)
    found.use(found.size)
    assert found.size == 164 * SEGMENT
    found.acknowledged()
    assert found.size == 164 * SEGMENT
    assert rounds(found, 1) == [pytest.approx(kept * 164)]


def test_after_a_loss_cubic_comes_back_to_what_fitted_by_its_curve() -> None:
    found = in_slow_start_to(200)
    found.use(found.size)
    found.acknowledged()
    rounds(found, 1)
    until = (164 * 0.3 / 0.4) ** (1 / 3)  # K of RFC 9438; 5 s
    for number, size in enumerate(rounds(found, 25), 1):  # nearer to the plateau 9/17 of a segment a round is more
        assert size == pytest.approx(164 + 0.4 * (number * ROUND_TRIP - until) ** 3)


def test_after_a_loss_reno_grows_by_a_segment_each_round() -> None:
    found = in_slow_start_to(320, congestion="reno")
    found.use(found.size)
    found.acknowledged()
    assert rounds(found, 4) == pytest.approx([82, 83, 84, 85])


def test_a_burst_into_an_empty_way_loses_what_does_not_fit_into_the_queue() -> None:
    found = window(200, 50)
    rounds(found, 3)
    assert found.size == 80 * SEGMENT
    found.resume(0.6, last_used=0.21)  # so that nothing is under way, and no timeout has passed
    found.begin(0.6, 0.0, full=False)
    found.use(50 * SEGMENT)
    assert found.repaired == -math.inf
    found.use(SEGMENT)
    # The queue is empty when it is told of and sent again.
    assert found.repaired == pytest.approx(0.6 + 50 / 2000 + 0.15)


def test_what_others_have_in_the_queue_leaves_less_room() -> None:
    found = window(200, 50)
    found.begin(3.0, 0.0, full=False, others=45 * SEGMENT)
    found.use(5 * SEGMENT)
    assert found.repaired == -math.inf
    found.use(SEGMENT)
    assert found.repaired == pytest.approx(3.0 + 5 / 2000 + 0.15)


def test_bbr_is_taken_to_lose_nothing() -> None:
    found = window(20, 5, congestion="bbr")
    rounds(found, 10)
    assert found.repaired == -math.inf


def test_a_window_that_others_leave_no_room_for_loses_its_first_byte() -> None:
    """Also where it does not grow, so that no more leaves than is acknowledged."""
    found = window(20, 5)
    rounds(found, 1)
    found.begin(1.0, 0.0, full=True)
    found.use(15 * SEGMENT)
    found.acknowledged()
    found.resume(1.25, last_used=1.1)
    found.begin(1.25, 0.0, full=False, others=5 * SEGMENT)
    found.use(1.0)
    assert found.repaired == pytest.approx(1.25 + 0.15)
