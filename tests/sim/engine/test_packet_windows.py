"""The packet model's windows over several messages, against times that were measured on the guest.

The transfers are those of `benchmarks/tcp_behaviour.py hystart-again` and `rounds`.
"""

import math

import pytest

from testbed.engines.sim.packet import runtime

MSS = 1448
QUEUE = 10**8
BUFFER = 1 << 26


def time_last_message(
    writes: dict[float, int], changes: dict[float, dict[str, float]], rate: float, rtt: float, restarts: bool = True
) -> float:
    """Return the seconds that the last message takes. `writes` has the segments of the message at each time."""
    core = runtime.Core()

    def configure_link(time: float, delay: float = rtt / 2, loss: float = 0.0) -> None:
        for port in (0, 1):
            core.submit(time, (runtime.CONFIGURE_PORT, port, rate / 8, delay, QUEUE, loss, False, True))

    core.submit(0.0, (runtime.SETUP, 2, 1, MSS, 10, True, restarts))
    configure_link(0.0)
    core.submit(0.0, (runtime.CONNECT, True, BUFFER, BUFFER, False, math.inf, 1, 0, 1, 1))
    for time in sorted([*writes, *changes]):
        if time in writes:
            core.submit(time, (runtime.WRITE_MESSAGE, 0, writes[time] * MSS, 0))
        else:
            configure_link(time, **changes[time])
    arrival = math.inf
    while core.advance(1e3):
        arrival = core.now
    return arrival - max(writes)


def test_hystart_does_not_end_a_second_slow_start() -> None:
    seconds = time_last_message({0: 6000, 8: 6000}, {8.12: {"delay": 0.08}}, rate=1e8, rtt=0.1)
    assert seconds == pytest.approx(1.692, rel=0.02)


def test_hystart_remembers_the_minimum_rtt_over_an_idle_period() -> None:
    seconds = time_last_message({0: 200, 3: 9000}, {2: {"delay": 0.06}}, rate=1e10, rtt=0.1)
    assert seconds == pytest.approx(6.660, rel=0.02)


def test_window_grows_until_a_message_is_acknowledged() -> None:
    writes = dict.fromkeys(range(0, 32, 4), 1000)
    seconds = time_last_message(writes, {0.12: {"delay": 0.06}}, rate=1e9, rtt=0.1, restarts=False)
    assert seconds == pytest.approx(0.302, rel=0.02)


def test_cubic_continues_its_epoch_after_an_idle_period() -> None:
    writes = dict.fromkeys(range(0, 36, 9), 3000)
    seconds = time_last_message(writes, {0.3: {"loss": 1.0}, 0.35: {}}, rate=1e8, rtt=0.1)
    assert seconds == pytest.approx(1.766, rel=0.02)


def test_new_connection_keeps_its_window_for_longer() -> None:
    assert time_last_message({0: 30, 0.68: 25}, {}, rate=1e9, rtt=0.2) == pytest.approx(0.100, rel=0.02)


def test_receive_window_opens_gradually() -> None:
    assert time_last_message({0: 3000}, {}, rate=1e9, rtt=0.14) == pytest.approx(1.336, rel=0.02)
