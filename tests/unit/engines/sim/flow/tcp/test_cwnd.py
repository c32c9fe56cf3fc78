"""Tests of the congestion window against RFC 6928, RFC 2861, RFC 9438 and Linux's HyStart. Sizes are in segments."""

import math

import pytest

from testbed.engines.sim.flow.tcp.cwnd import CongestionWindow
from testbed.network.model import MSS

RTT = 0.1
"""RTT in seconds, which gives a HyStart delay threshold of 12.5 ms and an RTO of 0.3 s."""
HYSTART_DELAY = 0.013
UNLIMITED = 1e6
"""A path or queue size that no test fills."""


def make_window(
    bdp: float = UNLIMITED, queue: float = UNLIMITED, congestion: str = "cubic", restart: bool = True,
    rtt: float = RTT,
) -> CongestionWindow:  # fmt: skip
    """Create a window for a path with the given bandwidth-delay product and bottleneck queue size."""
    return CongestionWindow(rtt, bdp * MSS / rtt, queue * MSS, congestion, restart)


def run_rounds(window: CongestionWindow, count: int, delay: float = 0.0, used: float | None = None) -> list[float]:
    """Run `count` rounds of `used` segments (default: a full window) and return the window after each."""
    sizes = []
    for i in range(count):
        window.start_round(i * RTT, delay, saturated=False)
        window.consume(window.size if used is None else used * MSS)
        window.on_ack()
        sizes.append(window.size / MSS)
    return sizes


def grow_window(segments: float, **settings: object) -> CongestionWindow:
    """Return a window of 10 x 2^n segments in slow start, fully used at 10 s."""
    window = make_window(**settings)  # type: ignore[arg-type]
    run_rounds(window, round(math.log2(segments / 10)))
    assert window.size == segments * MSS
    window.start_round(10.0, 0.0, saturated=False)
    window.consume(window.size)
    return window


def test_slow_start_doubles_window() -> None:
    assert run_rounds(make_window(), 5) == [20, 40, 80, 160, 320]


@pytest.mark.parametrize(("used", "expected"), [(3, 10), (5, 10), (7, 14), (10, 20)])
def test_first_round_grows_to_at_most_twice_flight_size(used: float, expected: float) -> None:
    assert run_rounds(make_window(), 1, used=used) == [expected]


def test_later_rounds_grow_by_acked_bytes() -> None:
    window = make_window()
    assert run_rounds(window, 1) == [20]
    assert run_rounds(window, 2, used=5) == [25, 30]


def test_bbr_window_is_capped_at_bdp_plus_queue() -> None:
    assert run_rounds(make_window(20, 15, congestion="bbr"), 4) == [20, 35, 35, 35]
    assert run_rounds(make_window(2, 1, congestion="bbr"), 2) == [10, 10]  # never below the initial window


def test_available_window_excludes_sent_bytes() -> None:
    window = make_window()
    assert window.available == 0  # there is no round yet
    window.start_round(0.0, 0.0, saturated=False)
    assert window.available == 10 * MSS
    window.consume(4 * MSS)
    assert window.available == 6 * MSS


def test_ack_time_includes_queueing_in_both_directions() -> None:
    window = make_window()
    window.start_round(2.0, 0.030, saturated=False)
    assert window.ack_due == pytest.approx(2.0 + 0.030 + 0.1)
    window.ack_delay = 0.007
    assert window.ack_due == pytest.approx(2.0 + 0.030 + 0.1 + 0.007)


@pytest.mark.parametrize(
    ("idle", "expected"),
    # After one RTT, the window is halved for each RTO of 0.3 s, down to the initial window.
    [(0.15, 160), (0.39, 160), (0.41, 80), (0.71, 40), (1.01, 20), (1.31, 10), (90.0, 10)],
)
def test_idle_period_halves_window_per_rto(idle: float, expected: float) -> None:
    window = grow_window(80)
    window.resume(10.0 + idle, last_used=10.0)
    assert window.size == expected * MSS  # the pending ACKs first grow it to 160
    assert window.available == 0


def test_idle_restart_can_be_disabled() -> None:
    window = grow_window(80, restart=False)
    window.resume(100.0, last_used=10.0)
    assert window.size == 160 * MSS


def test_message_before_ack_continues_round() -> None:
    window = make_window()
    window.start_round(1.0, 0.0, saturated=False)
    window.consume(4 * MSS)
    window.resume(1.05, last_used=1.01)
    assert (window.available, window.round_start) == (6 * MSS, 1.0)


def test_bbr_retains_window_while_idle() -> None:
    window = grow_window(80, congestion="bbr")
    window.resume(100.0, last_used=10.0)
    assert window.size == 160 * MSS


def test_back_to_back_messages_share_round() -> None:
    window = make_window()
    window.start_round(1.0, 0.0, saturated=False)
    window.consume(4 * MSS)
    window.resume(9.0, last_used=9.0)
    assert (window.available, window.round_start) == (6 * MSS, 1.0)


def test_slow_start_resumes_after_idle() -> None:
    window = grow_window(80)
    window.resume(100.0, last_used=10.0)
    assert run_rounds(window, 5) == [20, 40, 80, 160, 320]  # no loss has set a threshold


def test_delay_increase_ends_slow_start_after_40_segments() -> None:
    window = make_window()
    run_rounds(window, 1)
    assert run_rounds(window, 1, delay=HYSTART_DELAY) == [40]  # at 20 segments: the threshold is 60
    assert run_rounds(window, 1) == [60]
    assert run_rounds(window, 1)[0] == pytest.approx(60 * 1.05)


@pytest.mark.parametrize(
    ("rtt", "bound"), [(0.016, 0.004), (0.032, 0.004), (0.080, 0.010), (0.128, 0.016), (0.300, 0.016)]
)
def test_hystart_threshold_is_clamped_eighth_of_rtt(rtt: float, bound: float) -> None:
    def exits_slow_start(delay: float) -> bool:
        window = make_window(rtt=rtt)
        run_rounds(window, 1)
        run_rounds(window, 1, delay=delay)
        return run_rounds(window, 3)[-1] < 320

    assert not exits_slow_start(bound - 1e-6)
    assert exits_slow_start(bound + 1e-6)


def test_hystart_includes_ack_delay() -> None:
    window = make_window()
    run_rounds(window, 1)
    window.start_round(1.0, 0.007, saturated=False)
    window.ack_delay = 0.007
    window.consume(window.size)
    window.on_ack()
    assert run_rounds(window, 3)[-1] < 80


def test_hystart_requires_cubic_and_16_segments() -> None:
    assert run_rounds(make_window(), 1, delay=1.0) == [20]
    for congestion in ("reno", "bbr"):
        assert run_rounds(make_window(congestion=congestion), 5, delay=1.0) == [20, 40, 80, 160, 320]


def exit_slow_start(rtt: float) -> CongestionWindow:
    """Return a window that has just reached a slow start threshold of 60 segments."""
    window = make_window(rtt=rtt)
    run_rounds(window, 1)
    run_rounds(window, 1, delay=0.017)
    assert run_rounds(window, 1) == [60]
    return window


def test_cubic_growth_at_long_rtt() -> None:
    sizes = run_rounds(exit_slow_start(1.0), 4)
    # 60 + 0.4 t^3 for t = 1, 2, 3, 4 s, except that 5% per RTT dominate at first.
    assert sizes == pytest.approx([60 * 1.05, 60 * 1.05**2, 60 + 10.8, 60 + 25.6])


def test_cubic_growth_is_capped_at_half_window() -> None:
    sizes = run_rounds(exit_slow_start(10.0), 2)
    assert sizes == pytest.approx([90, 135])  # uncapped: 460 and 3,260


def test_cubic_grows_by_five_percent_before_its_first_loss() -> None:
    sizes = run_rounds(exit_slow_start(0.1), 20)
    assert sizes == pytest.approx([60 * 1.05 ** (i + 1) for i in range(20)])


def test_cubic_is_reno_friendly_at_short_rtt_after_a_loss() -> None:
    window = make_window(4, 26, rtt=0.01)
    assert run_rounds(window, 4) == pytest.approx([20, 40, 30, 0.7 * 30])
    assert run_rounds(window, 10) == pytest.approx([21 + 9 / 17 * (i + 1) for i in range(10)])


def test_application_limited_round_does_not_grow_window() -> None:
    window = exit_slow_start(1.0)
    assert run_rounds(window, 3, used=59) == [60, 60, 60]


def test_idle_restart_sets_ssthresh_to_three_quarters() -> None:
    window = exit_slow_start(0.1)
    size = 60 * 1.05**50  # 688
    assert run_rounds(window, 50)[-1] == pytest.approx(size)
    window.start_round(100.0, 0.0, saturated=False)
    window.consume(MSS)
    window.resume(200.0, last_used=100.0)
    assert window.size == 10 * MSS
    assert run_rounds(window, 6) == pytest.approx([20, 40, 80, 160, 320, 0.75 * size])


def test_cubic_time_excludes_an_idle_period() -> None:
    window = exit_slow_start(1.0)
    assert run_rounds(window, 4)[-1] == pytest.approx(60 + 0.4 * 4**3)
    window.start_round(100.0, 0.0, saturated=False)
    window.consume(MSS)
    window.resume(200.0, last_used=100.0)
    threshold = 0.75 * 85.6
    assert run_rounds(window, 6) == pytest.approx(
        [20, 40, threshold, 1.5 * threshold, 1.5**2 * threshold, 60 + 0.4 * 7**3]
    )


def test_self_induced_queueing_triggers_hystart() -> None:
    """With a bandwidth-delay product of 80 segments, 160 segments take two RTTs."""
    assert run_rounds(make_window(bdp=80), 6) == [20, 40, 80, 160, 200, pytest.approx(200 * 1.05)]


def test_ack_train_ends_slow_start() -> None:
    """With a bandwidth-delay product of 400, 320 segments take 80 ms, and 200 are acknowledged within RTT / 2."""
    assert run_rounds(make_window(bdp=400), 6)[3:] == [160, 320, 520]
    # At half the rate, ACKs are 2.5 ms apart and do not form a train.
    assert run_rounds(make_window(bdp=400, rtt=0.2), 6)[3:] == [160, 320, 640]


def slow_start_to(segments: float, **settings: object) -> CongestionWindow:
    """Grow a window to `segments` and start a round at 20 s. The path and the queue each hold 82 segments."""
    window = make_window(82, 82, **settings)  # type: ignore[arg-type]
    while window.size < segments * MSS:
        run_rounds(window, 1)
    assert window.size == segments * MSS
    window.start_round(20.0, 0.0, saturated=True)
    return window


def test_no_loss_within_bdp_plus_queue() -> None:
    window = slow_start_to(160)
    window.consume(160 * MSS)
    assert window.recovered_at == -math.inf


def test_tail_drop_recovery_time() -> None:
    """With 160 segments in flight and two sent per ACK, the limit of 164 is reached after eight segments."""
    window = slow_start_to(200)
    window.consume(8 * MSS)
    assert window.recovered_at == -math.inf
    window.consume(MSS)
    drop_time = 20.0 + 8 * MSS / (82 * MSS / RTT)
    # One RTT for detection, 0.1 s in the full queue, and the one-way delay.
    assert window.recovered_at == pytest.approx(drop_time + 0.1 + 0.1 + 0.05)


@pytest.mark.parametrize(("congestion", "beta"), [("cubic", 0.7), ("reno", 0.5)])
def test_multiplicative_decrease_after_two_recovery_rounds(congestion: str, beta: float) -> None:
    window = slow_start_to(200 if congestion == "cubic" else 320, congestion=congestion)
    window.consume(window.size)
    assert window.size == 164 * MSS
    window.on_ack()
    assert window.size == 164 * MSS
    assert run_rounds(window, 1) == [pytest.approx(beta * 164)]


def test_cubic_regrows_towards_w_max() -> None:
    window = slow_start_to(200)
    window.consume(window.size)
    window.on_ack()
    run_rounds(window, 1)
    plateau_time = (164 * 0.3 / 0.4) ** (1 / 3)  # K of RFC 9438; 5 s
    for i, size in enumerate(run_rounds(window, 25), 1):  # closer to the plateau, Reno-friendly growth dominates
        assert size == pytest.approx(164 + 0.4 * (i * RTT - plateau_time) ** 3)


def test_reno_adds_one_segment_per_round() -> None:
    window = slow_start_to(320, congestion="reno")
    window.consume(window.size)
    window.on_ack()
    assert run_rounds(window, 4) == pytest.approx([82, 83, 84, 85])


def test_burst_after_idle_overflows_queue() -> None:
    window = make_window(200, 50)
    run_rounds(window, 3)
    assert window.size == 80 * MSS
    window.resume(0.6, last_used=0.21)  # nothing in flight, but less than one RTO idle
    window.start_round(0.6, 0.0, saturated=False)
    window.consume(50 * MSS)
    assert window.recovered_at == -math.inf
    window.consume(MSS)
    # The queue has drained by the time of the retransmission.
    assert window.recovered_at == pytest.approx(0.6 + 50 / 2000 + 0.15)


def test_bbr_never_overflows_queue() -> None:
    window = make_window(20, 5, congestion="bbr")
    run_rounds(window, 10)
    assert window.recovered_at == -math.inf
