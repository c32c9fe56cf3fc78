"""Analytic tests of the packet model's core: segment sizes, the sending host's queues and rate limits per connection.

Rates are in wire bytes/s. A packet leaves a port at the start of its transmission time, and an idle port has credit for
one frame plus 10 microseconds.
"""

import math
from collections.abc import Sequence
from typing import NamedTuple

import pytest

from testbed.engines.sim.packet import runtime

MSS, HEADERS, FRAME, BUFFER = 1448, 66, 1514, 1 << 30


class Port(NamedTuple):
    rate: float = math.inf
    delay: float = 0.0
    queue: float = math.inf
    loss: float = 0.0
    on_host: bool = False
    has_burst: bool = True


class Result(NamedTuple):
    arrivals: list[float]
    """Delivery time of each connection's message."""
    bytes: list[float]
    packets: list[float]
    drops: list[float]


def transfer(
    ports: Sequence[Port], sizes: Sequence[int], mss: int = MSS, gso: int = 10, max_rate: float = math.inf,
    cubic: bool = True, send_buffer: int | None = None,
) -> Result:  # fmt: skip
    """Send each message on its own connection. Data passes all ports but the last, which carries the ACKs."""
    core, last = runtime.Core(), len(ports) - 1
    core.submit(0.0, (runtime.SETUP, len(ports), 1, mss, gso, cubic, True))
    for index, port in enumerate(ports):
        core.submit(0.0, (runtime.CONFIGURE_PORT, index, *port))
    for index, size in enumerate(sizes):
        options = True, BUFFER, send_buffer or BUFFER, send_buffer is not None, max_rate
        core.submit(0.0, (runtime.CONNECT, *options, last, *range(last), 1, last))
        core.submit(0.0, (runtime.WRITE_MESSAGE, index, size, 0))
    arrivals = [math.inf] * len(sizes)
    while notifications := core.advance(1e4):
        for notification in notifications:
            arrivals[int(notification) // 4] = core.now
    counters = core.map_array("get_counters", 3 * len(ports)).tolist()
    return Result(arrivals, counters[0::3], counters[1::3], counters[2::3])


@pytest.mark.parametrize("mtu", [576, 1500, 9000])
def test_segments_and_burst_follow_the_mtu(mtu: int) -> None:
    """The bucket's credit pays for one of five frames, and the last leaves before it is paid for."""
    mss, frame = mtu - 52, mtu + 14
    result = transfer([Port(1e6, 0.01), Port(delay=0.01)], [5 * mss], mss, gso=1)
    assert result.arrivals == [pytest.approx(0.01 + 3 * frame / 1e6 - 10e-6)]
    assert (result.bytes[0], result.packets[0]) == (5 * frame, 5)


@pytest.mark.parametrize(("mtu", "gso"), [(576, 45), (1500, 1), (1500, 45), (9000, 7)])
def test_goodput_follows_the_mtu(mtu: int, gso: int) -> None:
    result = transfer([Port(1e8, 1e-4), Port(delay=1e-4)], [10**8], mtu - 52, gso)
    assert result.arrivals == [pytest.approx((mtu + 14) / (mtu - 52), rel=0.002)]


@pytest.mark.parametrize("gso", [2, 10, 20])
def test_each_gso_packet_has_one_ack(gso: int) -> None:
    """If the host's port limits the sender, no window cuts packets short, so all but the first few are full."""
    result = transfer([Port(1e7, on_host=True), Port(delay=1e-4), Port(delay=1e-4)], [20_000 * MSS], gso=gso)
    assert result.packets[2] == pytest.approx(20_000 / gso, rel=0.046 if gso == 20 else 0.03)


def test_own_queue_stops_the_sender_instead_of_dropping() -> None:
    """Reno overflows a queue of 50 frames, unless it belongs to the sending host."""
    own, foreign = (
        transfer([Port(1e6, queue=50 * FRAME, on_host=on_host), Port(delay=0.005), Port()], [2000 * MSS], cubic=False)
        for on_host in (True, False)
    )
    assert own.drops[0] == 0 < foreign.drops[0]
    assert own.arrivals == [pytest.approx(2000 * FRAME / 1e6, rel=0.005)]


@pytest.mark.parametrize("rates", [(1e6, 1e8), (1e8, 1e6)])
def test_backpressure_lasts_until_the_last_port_of_the_host(rates: tuple[float, float]) -> None:
    host = [Port(rate, queue=50 * FRAME, on_host=True) for rate in rates]
    result = transfer([*host, Port(delay=0.005), Port()], [2000 * MSS], cubic=False)
    assert result.drops == [0] * 4
    assert result.arrivals == [pytest.approx(2000 * FRAME / 1e6, rel=0.005)]


def test_full_own_queue_refuses_packets_without_losing_them() -> None:
    """Eight senders each want three packets in a queue of six frames. No segment is sent twice."""
    result = transfer([Port(1e6, queue=6 * FRAME, on_host=True), Port(delay=0.005), Port()], [100 * MSS] * 8)
    assert result.drops[0] > 0
    assert result.packets[0] == 800
    assert max(result.arrivals) < math.inf


@pytest.mark.parametrize("connections", [1, 4])
def test_maximum_rate_applies_to_each_connection(connections: int) -> None:
    ports = [Port(1e8, 0.001, queue=20 * FRAME), Port(delay=0.001)]
    result = transfer(ports, [2000 * MSS] * connections, gso=2, max_rate=1e6)
    assert result.arrivals == [pytest.approx(2000 * FRAME / 1e6, rel=0.005)] * connections
    assert result.drops == [0, 0]


def test_limited_connections_share_a_slower_port_of_the_host() -> None:
    ports = [Port(2e6, queue=FRAME, on_host=True), Port(delay=0.001), Port(delay=0.001)]
    result = transfer(ports, [1000 * MSS] * 4, max_rate=1e6)
    assert max(result.arrivals) == pytest.approx(4000 * FRAME / 2e6, rel=0.005)
    assert result.drops == [0] * 3


def test_send_buffer_pays_for_the_overhead_of_packets() -> None:
    """The buffer holds 100 packets, and at least two thirds are sent per RTT. Their payload alone would allow 102."""
    result = transfer([Port(delay=0.05), Port(delay=0.05)], [50_000 * MSS], gso=1, send_buffer=100 * (MSS + 768))
    assert 500 * 0.1 <= result.arrivals[0] <= 750 * 0.1


def test_recovers_from_thousands_of_gaps_in_a_large_window() -> None:
    """Slow start overshoots a path of 66,000 segments, and only the dropped packets are sent again."""
    result = transfer([Port(1e9, 0.05, queue=1e7), Port(delay=0.05)], [10**6 * MSS], gso=1, cubic=False)
    assert result.drops[0] > 5000
    assert result.packets[0] == pytest.approx(10**6, abs=2)
    assert result.arrivals[0] < math.inf
