"""Measure a built network before training: round-trip times, and the goodput of bulk transfers.

Every wait here has a deadline. Results are plain dataclasses, stored with a run's results.
"""

from __future__ import annotations

import math
import select
import socket
import struct
import time
from collections.abc import Iterator, Sequence
from contextlib import contextmanager, suppress
from dataclasses import astuple, dataclass
from itertools import pairwise
from pathlib import Path
from random import Random
from typing import Any

from testbed.emulation.namespaces import connect, inside
from testbed.emulation.ping import PACKET, Echoes, Probe
from testbed.network.model import Channel
from testbed.network.plan import Expectation, Plan
from testbed.spec.run import Fidelity

SEGMENT, FRAME = 1448, 1514
"""bytes: the payload of a full TCP segment with timestamps, and its Ethernet frame."""
_CONCURRENT = FRAME // (2 * PACKET)
"""echoes in flight at once; with their replies they add up to less than one full frame, so none has to queue."""
_JITTER_SAMPLES = 30
_PORT = 50_001
DEFAULT = Fidelity()
_CHUNK = 256 * 1024
_WARM_UP = 3
"""windows sent before the measurement; slow start is over after two."""
_MEASURED = 3_000_000
"""bytes; large, because the measurement starts and ends on the boundary of a whole bundle of packets."""
_TAIL = 20 * SEGMENT
"""bytes sent after the measured part, because the very last ones may be delayed by a round trip."""
_PACING_MARGIN = 0.1
"""The most by which a sender is faster than the link, as a share: it keeps the link full and its queue short."""
_MAX_IN_FLIGHT = 300_000_000
"""bytes; the largest bandwidth-delay product that is filled. Sockets need twice as much, which the smallest guest
provides."""
_SO_SNDBUFFORCE, _SO_RCVBUFFORCE, _SO_MAX_PACING_RATE, _TCP_WINDOW_CLAMP = 32, 33, 47, 10


@dataclass(frozen=True)
class RoundTrip:
    """Round-trip time from one host to another, in seconds."""

    source: str
    target: str
    expected: float
    measured: float | None
    """Mean where there is jitter, else median; None if no echo was answered."""
    uncertainty: float
    """Standard error of the mean that the configured jitter accounts for."""
    samples: int


@dataclass(frozen=True)
class Goodput:
    """Steady-state payload rate of one bulk transfer, in bit/s.

    The transfer keeps the link full without ever filling its queue, so it shows the capacity of the link and
    not how a congestion control uses it.
    """

    source: str
    target: str
    bottleneck: str | None
    expected: float | None
    """None if nothing on the path is shaped, or if loss, jitter or the queue discipline slows TCP down."""
    measured: float | None
    """None if nothing was sent, because the path's bandwidth-delay product exceeds the memory for sockets, or if the
    transfer timed out because of losses."""
    bytes: int
    """Size of the whole transfer, including the warm-up."""


def round_trips(net: Any, plan: Plan, samples: int = _JITTER_SAMPLES, least: int = 1) -> tuple[RoundTrip, ...]:
    """Measure the round trip of every ordered pair of hosts.

    The result is the median of `least` echoes, or where there is jitter the mean of `samples`.
    """
    probes = [Probe(expectation, number) for number, expectation in enumerate(_rounds(plan))]
    lossy = any(port.channel.loss > 0 for port in plan.ports)
    rates = [port.channel.rate for port in plan.ports if port.channel.rate is not None]
    pause = FRAME * 8 / min(rates) if rates else 0.0
    with Echoes(net, tuple(host.name for host in plan.hosts)) as echoes:
        for number in range(samples):
            pending = [probe for probe in probes if probe.expectation.jitter > 0 or number < least]
            for _ in range(20 if lossy else 2):
                pending = _sweep(echoes, pending, pause)
    return tuple(_round_trip(probe) for probe in probes)


def _rounds(plan: Plan) -> list[Expectation]:
    """Return the expectations in an order in which consecutive echoes have different endpoints."""
    rank = {host.name: number for number, host in enumerate(plan.hosts)}
    return sorted(plan.expectations, key=lambda e: ((rank[e.target] - rank[e.source]) % len(rank), rank[e.source]))


def _sweep(echoes: Echoes, probes: list[Probe], pause: float) -> list[Probe]:
    """Send one echo per probe, a few at a time. Return the probes without a reply."""
    lost = []
    for first in range(0, len(probes), _CONCURRENT):
        lost += echoes.exchange(probes[first : first + _CONCURRENT])
        # Let the links drain, so that the next echoes find them idle too.
        time.sleep(pause)
    return lost


def _round_trip(probe: Probe) -> RoundTrip:
    expected, samples = probe.expectation, probe.samples
    count = len(samples)
    measured = sum(samples) / count if expected.jitter and count else sorted(samples)[count // 2] if count else None
    error = expected.jitter / math.sqrt(max(1, count))
    return RoundTrip(expected.source, expected.target, expected.round_trip, measured, error, count)


def goodput(
    net: Any, plan: Plan, source: str, target: str, size: int | None = None, max_seconds: float = math.inf
) -> Goodput:
    """Run one TCP transfer of `size` bytes and measure the second half of it.

    Without a size, three windows warm the connection up, then 3 MB are measured, or what the link carries in
    `max_seconds` if that is less. Raises TimeoutError if it takes more than five times as long as it should. On a path
    that one flow cannot fill, a timeout leaves the goodput unmeasured instead. Raises KeyError for an unknown pair.
    """
    expected = {(e.source, e.target): e for e in plan.expectations}[source, target]
    rate = expected.rate or 1e9
    bdp = rate * expected.round_trip / 8
    ideal = None if expected.rate is None else expected.rate * SEGMENT / FRAME
    if bdp > _MAX_IN_FLIGHT:
        return Goodput(source, target, expected.bottleneck, ideal, None, 0)
    bottleneck = {port.name: port.channel for port in plan.ports}.get(expected.bottleneck or "", Channel())
    queue = bottleneck.queue or _CHUNK
    window = round((bdp + min(queue / 2, bdp / 10 + _CHUNK)) * SEGMENT / FRAME)
    mark = _WARM_UP * window if size is None else size // 2
    size = mark + round(min(_MEASURED, rate / 8 * max_seconds)) if size is None else size
    timeout = 30 + 20 * expected.round_trip + 5 * size * 8 / rate
    if expected.loss or expected.jitter or bottleneck.discipline != "fifo":  # one flow cannot fill these
        ideal = None
    endpoint = net.get(target).IP(), _PORT
    with _allow_window(net.get(target).namespace, plan, window):
        sender, receiver = connect(net.get(source).namespace, net.get(target).namespace, endpoint, timeout)
    with sender, receiver:
        # While the window opens, whatever exceeds the link's rate accumulates in its queue.
        margin = min(_PACING_MARGIN, queue / 4 / bdp) if bdp else _PACING_MARGIN
        _fix_window(sender, receiver, rate * SEGMENT / FRAME * (1 + margin), window)
        try:
            measured = _transfer(sender, receiver, mark, size, time.monotonic() + timeout)
        except TimeoutError:
            if ideal is not None:
                raise
            measured = None
    return Goodput(source, target, expected.bottleneck, ideal, measured, size)


def bottleneck_pairs(plan: Plan, most: int | None = None, seed: int = 0) -> tuple[Expectation, ...]:
    """Return one pair of hosts for each port that is a bottleneck: the goodput of the pair shows the port's rate.

    A transfer takes a second of processor time per gigabyte, so `most` limits the number of pairs in a large network.
    The pairs are then sorted by bandwidth-delay product and split into `most` equal parts, with one drawn from each.
    """
    first: dict[str, Expectation] = {}
    for expectation in plan.expectations:
        if expectation.bottleneck is not None:
            first.setdefault(expectation.bottleneck, expectation)
    pairs = sorted(first.values(), key=lambda e: (e.rate or 0) * e.round_trip)
    if most is None or len(pairs) <= most:
        return tuple(pairs)
    if most == 0:
        return ()
    cuts = [round(part * len(pairs) / most) for part in range(most + 1)]
    rng = Random(seed)
    return tuple(rng.choice(pairs[begin:end]) for begin, end in pairwise(cuts))


@contextmanager
def _allow_window(namespace: int, plan: Plan, window: int) -> Iterator[None]:
    """Raise a host's `tcp_rmem` during a handshake if it is below `window` bytes.

    The handshake derives the window scale from this limit (RFC 7323), and no socket option can raise it afterwards.
    """
    key = "net/ipv4/tcp_rmem"
    limits = next((sysctl.value.split() for sysctl in plan.sysctls if sysctl.key == key), None)
    if limits is None or int(limits[2]) >= window:
        yield
        return
    setting = Path("/proc/sys", key)
    with inside(namespace):
        setting.write_text(f"{limits[0]} {limits[1]} {2 * window}")
    try:
        yield
    finally:
        with inside(namespace):
            setting.write_text(" ".join(limits))


def _fix_window(sender: socket.socket, receiver: socket.socket, rate: float, window: int) -> None:
    """Hold the window at `window` bytes, which fill the link but not its queue, and pace the sender at `rate` bit/s."""
    receiver.setsockopt(socket.IPPROTO_TCP, _TCP_WINDOW_CLAMP, window)
    # The kernel doubles both sizes. Half of the receive buffer is the window; whatever the send buffer has beyond the
    # window only costs memory.
    with suppress(PermissionError):  # without privileges, autotuning grows the buffers a little more slowly
        receiver.setsockopt(socket.SOL_SOCKET, _SO_RCVBUFFORCE, window + 2 * _CHUNK)
        sender.setsockopt(socket.SOL_SOCKET, _SO_SNDBUFFORCE, window * 3 // 4 + 2 * _CHUNK)
    sender.setsockopt(socket.SOL_SOCKET, _SO_MAX_PACING_RATE, struct.pack("=Q", round(rate / 8)))
    # Without losses, Reno is nothing but slow start up to the window.
    sender.setsockopt(socket.IPPROTO_TCP, socket.TCP_CONGESTION, b"reno")


def _transfer(sender: socket.socket, receiver: socket.socket, mark: int, size: int, deadline: float) -> float:
    """Send a little more than `size` bytes and return the rate, in bit/s, at which bytes `mark` to `size` arrived."""
    content, buffer = memoryview(bytes(_CHUNK)), bytearray(2 * _CHUNK)
    sent, received, total = 0, 0, size + _TAIL
    passed: list[tuple[float, int]] = []
    poll = select.poll()
    poll.register(sender, select.POLLOUT)
    poll.register(receiver, select.POLLIN)
    while received < total:
        goal = (mark, size, total)[len(passed)]
        # A large low-water mark keeps the reader from being woken by every packet.
        receiver.setsockopt(socket.SOL_SOCKET, socket.SO_RCVLOWAT, min(_CHUNK, goal - received))
        left = deadline - time.monotonic()
        if left <= 0:
            raise TimeoutError(f"timed out after {received} of {size} bytes")
        for descriptor, _ in poll.poll(left * 1000):
            if descriptor == sender.fileno():
                sent += _send(sender, content[: total - sent])
                if sent == total:
                    poll.unregister(sender)
                continue
            count = receiver.recv_into(buffer)
            if count == 0:
                raise ConnectionError(f"connection closed after {received} of {size} bytes")
            received += count
            if received >= goal:
                passed.append((time.monotonic(), received))
    (begin, first), (end, last) = passed[:2]
    return (last - first) * 8 / (end - begin)


def _send(sender: socket.socket, content: memoryview) -> int:
    """Return how many bytes the kernel accepted. Under memory pressure it may refuse even if the socket is writable."""
    try:
        return sender.send(content)
    except BlockingIOError:
        time.sleep(0.001)
        return 0


@dataclass(frozen=True)
class Disagreement:
    """A measurement outside the tolerance."""

    source: str
    target: str
    what: str
    measured: str
    expected: str

    def __str__(self) -> str:
        return f"{self.source} to {self.target}: {self.what} {self.measured}, expected {self.expected}"


def disagreements(
    trips: tuple[RoundTrip, ...], goodputs: tuple[Goodput, ...], tolerance: Fidelity = DEFAULT
) -> list[Disagreement]:
    """Return the measurements outside the tolerance, to which jitter adds four standard errors for round trips."""
    result = []
    for trip in trips:
        expected = f"{trip.expected * 1e3:.3f} ms"
        if trip.measured is None:
            result.append(Disagreement(trip.source, trip.target, "round trip", "no answer", expected))
        elif abs(trip.measured - trip.expected) > tolerance.round_trip + 4 * trip.uncertainty:
            measured = f"{trip.measured * 1e3:.3f} ms"
            result.append(Disagreement(trip.source, trip.target, "round trip", measured, expected))
    for flow in goodputs:
        if flow.expected is None or flow.measured is None:
            continue
        if abs(flow.measured / flow.expected - 1) > tolerance.goodput:
            measured, expected = (f"{rate / 1e6:.3f} Mbit/s" for rate in (flow.measured, flow.expected))
            result.append(Disagreement(flow.source, flow.target, f"goodput over {flow.bottleneck}", measured, expected))
    return result


def listed(faults: Sequence[Disagreement]) -> str:
    """Format disagreements as a table, one per line."""
    rows = [("from", "to", "what", "measured", "expected"), *(astuple(fault) for fault in faults)]
    widths = [max(len(row[column]) for row in rows) for column in range(5)]
    return "\n".join("  ".join(map(str.ljust, row, widths)).rstrip() for row in rows)
