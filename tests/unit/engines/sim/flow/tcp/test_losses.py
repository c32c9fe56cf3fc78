"""Tests of random loss, recovery time and window reduction (RFC 9438, RFC 5681, RFC 8985)."""

import math
from itertools import pairwise

import numpy as np
import pytest

from testbed.engines.sim.flow.tcp.congestion_avoidance import CongestionAvoidance
from testbed.engines.sim.flow.tcp.cwnd import CongestionWindow
from testbed.engines.sim.flow.tcp.losses import TICK, LossModel
from testbed.network.model import MSS

RTT = 0.1


def make_model(loss_rate: float, seed: int = 1) -> LossModel:
    model = LossModel(np.random.default_rng(seed))
    model.set_probability(loss_rate)
    return model


def test_loss_rate_is_independent_of_message_size() -> None:
    """The expected number of losses in a million segments is 10,000, with a standard deviation of 99.5."""
    for size in (1, 7, 1000):
        model = make_model(0.01)
        lost = sum(len(list(model.sample_losses(size))) for _ in range(1_000_000 // size))
        assert abs(lost - 10_000) < 4 * 99.5


def test_loss_indices_are_sorted_and_in_range() -> None:
    model = make_model(0.3)
    for _ in range(100):
        indices = list(model.sample_losses(20))
        assert all(0 <= index < 20 for index in indices) and all(a < b for a, b in pairwise(indices))


def test_zero_probability_loses_nothing() -> None:
    model = make_model(0.0)
    assert list(model.sample_losses(10**9)) == []
    model.set_probability(1e-9)
    model.set_probability(0.0)
    assert list(model.sample_losses(10**9)) == []


@pytest.mark.parametrize(
    ("num_after", "single_segment", "expected"),
    # A single segment waits for the RTO, and a tail loss for one more RTT. With one later segment, detection takes RTT
    # / 4 longer than with several. Timers fire one or two ticks late.
    [(0, True, 0.3 + 1.5 * TICK), (0, False, 0.4 + 1.5 * TICK), (1, False, 0.125 + 1.5 * TICK), (2, False, 0.1)],
)
def test_recovery_time(num_after: int, single_segment: bool, expected: float) -> None:
    assert make_model(1e-12).sample_recovery_time(RTT, num_after, single_segment) == pytest.approx(expected)


def test_repeated_loss_adds_rtt_or_doubles_rto() -> None:
    """At 50% loss, there is one extra retransmission on average, and timeouts back off exponentially."""
    model = make_model(0.5)
    retries = [model.sample_recovery_time(RTT, 5, False) / RTT - 1 for _ in range(20_000)]
    assert np.mean(retries) == pytest.approx(1.0, abs=0.05)
    timeouts = {round(math.log2(model.sample_recovery_time(RTT, 0, True) / (0.3 + 1.5 * TICK)), 6) for _ in range(200)}
    assert timeouts >= {0.0, 1.0, 2.0, 3.0} and all(n == int(n) for n in timeouts)


def test_handshake_loss_backs_off_exponentially() -> None:
    """With 50% loss in each direction, 75% of attempts fail. Attempts start at 0, 1, 3, 7, ... s."""
    model = make_model(0.5)
    delays = [model.sample_handshake_delay(0.5) for _ in range(4000)]
    assert set(delays) >= {0.0, 1.0, 3.0, 7.0}
    assert delays.count(0.0) / 4000 == pytest.approx(0.25, abs=0.03)
    assert make_model(0.0).sample_handshake_delay(0.0) == 0.0


def compute_mean_window(congestion: str, loss_rate: float, rtt: float, rounds: int = 200_000) -> float:
    """Return the steady-state mean window in segments under periodic loss, as the analytic models assume."""
    avoidance = CongestionAvoidance(congestion)
    cwnd, sent = avoidance.on_loss(20.0), 0
    for _ in range(rounds):
        segments = math.floor(cwnd)
        lost = math.floor((sent + segments) * loss_rate) > math.floor(sent * loss_rate)
        sent += segments
        avoidance.advance(rtt)
        cwnd = avoidance.on_loss(cwnd) if lost else avoidance.grow(cwnd, segments, rtt)
    return sent / rounds


@pytest.mark.parametrize("loss_rate", [1e-3, 1e-4])
def test_reno_window_matches_mathis_model(loss_rate: float) -> None:
    """Mathis et al. (1997) give sqrt(3/2) / sqrt(p). Rounding to full segments costs 1-2%."""
    assert compute_mean_window("reno", loss_rate, 0.1) == pytest.approx(math.sqrt(1.5 / loss_rate), rel=0.04)


def test_cubic_window_matches_rfc() -> None:
    """RFC 9438, section 5.1: as Reno at short RTTs, and (C (3 + b) / (4 (1 - b)))^1/4 (RTT / p)^3/4 at long ones."""
    assert compute_mean_window("cubic", 1e-3, 0.01) == pytest.approx(math.sqrt(1.5 / 1e-3), rel=0.06)
    expected = (0.4 * 3.7 / 1.2) ** 0.25 * (0.1 / 1e-5) ** 0.75
    assert compute_mean_window("cubic", 1e-5, 0.1) == pytest.approx(expected, rel=0.06)


def test_slow_start_continues_until_loss_is_detected() -> None:
    """Segment 21 of 40 is lost. The window has reached 60 by detection and is multiplied by 0.7."""
    window = CongestionWindow(RTT, 1e9, 1e12, "cubic", True)
    for n in range(3):
        window.start_round(n * RTT, 0.0, saturated=False)
        window.consume(window.size)
        if n == 2:
            window.record_loss(1.0, 20 * MSS)
        window.on_ack()
    assert window.recovered_at == 1.0
    assert window.size == 42 * MSS


def test_bbr_ignores_random_loss() -> None:
    window = CongestionWindow(RTT, 1e9, 1e12, "bbr", True)
    window.start_round(0.0, 0.0, saturated=False)
    window.consume(window.size)
    window.record_loss(1.0, 5 * MSS)
    window.on_ack()
    assert (window.size, window.recovered_at) == (20 * MSS, 1.0)
