"""RTT and goodput measurements on a running network.

All waits have timeouts. The result dataclasses are stored with each run.
"""

import ctypes
import math
import select
import socket
import struct
import time
from collections.abc import Iterator, Sequence
from contextlib import contextmanager, suppress
from dataclasses import astuple, dataclass, replace
from itertools import pairwise
from pathlib import Path
from random import Random
from typing import Any

from testbed.engines.mininet.namespaces import connect, use_netns
from testbed.engines.mininet.ping import ECHO_SIZE, Pinger, Probe
from testbed.engines.mininet.probe_sizing import UNSHAPED_RATE, size_probe
from testbed.engines.mininet.shaping import change_port
from testbed.network.model import FRAME_SIZE, HEADER_SIZE, MSS
from testbed.network.plan import ExpectedPath, Plan
from testbed.spec.run import FidelityConfig
from testbed.system.padding import ZEROS

_MAX_PINGS = FRAME_SIZE // (2 * ECHO_SIZE)
"""Maximum pings in flight. Requests and replies total less than one full frame, so a port's burst holds them."""
_JITTER_SAMPLES = 30
_PORT = 50_001
DEFAULT_TOLERANCE = FidelityConfig()
_CHUNK_SIZE = 256 * 1024
_POLLS_PER_CLOCK_READ = 8
_WARMUP_WINDOWS = 3
"""Windows sent before measuring. Slow start ends after two."""
_MEASURED_BYTES = 3_000_000
_MEASURED_PACKETS = 200
"""Least bytes, and GSO packets, that a transfer measures. The result may be wrong by one packet."""
_TAIL_BYTES = 20 * MSS
"""Bytes sent after the measured interval, since the tail of a transfer may be delayed by one RTT."""
_MAX_IN_FLIGHT = 300_000_000
"""Largest measurable bandwidth-delay product in bytes. Socket buffers of twice this size fit in any guest."""
_SO_SNDBUFFORCE, _SO_RCVBUFFORCE, _SO_MAX_PACING_RATE, _TCP_WINDOW_CLAMP = 32, 33, 47, 10


class _PollFd(ctypes.Structure):
    _fields_ = (("fd", ctypes.c_int), ("events", ctypes.c_short), ("revents", ctypes.c_short))


@dataclass(frozen=True)
class RttResult:
    """Round-trip time from one host to another, in seconds."""

    source: str
    target: str
    expected: float
    measured: float | None
    """Mean RTT on paths with jitter, otherwise the median; None if there was no reply."""
    uncertainty: float
    """Standard error of the mean due to the configured jitter."""
    samples: int


@dataclass(frozen=True)
class GoodputResult:
    """Steady-state goodput of one bulk transfer, in bit/s.

    The transfer saturates the link without overflowing its queue, so the result is independent of congestion control.
    """

    source: str
    target: str
    bottleneck: str | None
    expected: float | None
    """Expected goodput; None if the path is unshaped, or if loss, jitter, a queue or ACKs limit TCP."""
    measured: float | None
    """Measured goodput; None if the bandwidth-delay product exceeds socket memory or loss caused a timeout."""
    bytes: int
    """Total transfer size, including the warm-up."""


def measure_rtts(net: Any, plan: Plan, samples: int = _JITTER_SAMPLES, min_samples: int = 1) -> tuple[RttResult, ...]:
    """Measure the RTT of every ordered host pair.

    Each result is the median of `min_samples` pings, or the mean of `samples` pings on paths with jitter.
    """
    probes = [Probe(path, index) for index, path in enumerate(_interleave_paths(plan))]
    lossy = any(port.channel.loss > 0 for port in plan.ports)
    rates = [port.channel.rate for port in plan.ports if port.channel.rate is not None]
    drain_time = FRAME_SIZE * 8 / min(rates) if rates else 0.0
    without_burst = {port.name for port in plan.ports if port.has_exact_timers and port.channel.is_slow}
    batch_size = _MAX_PINGS if all(without_burst.isdisjoint(path.ports) for path in plan.expectations) else 1
    with _allow_bursts(net, plan, drain_time), Pinger(net, tuple(host.name for host in plan.hosts)) as pinger:
        for index in range(samples):
            pending = [probe for probe in probes if probe.path.jitter > 0 or index < min_samples]
            for _ in range(20 if lossy else 2):
                pending = _ping_all(pinger, pending, batch_size, drain_time)
    return tuple(_summarise_rtt(probe) for probe in probes)


@contextmanager
def _allow_bursts(net: Any, plan: Plan, drain_time: float) -> Iterator[None]:
    """Give ports with a short burst that of a full frame. In real time, one ping after another would take minutes."""
    ports = [port for port in plan.ports if port.has_short_burst and port.channel.is_slow]
    for port in ports:
        change_port(net, replace(port, has_short_burst=False), port.channel)
    if ports:
        time.sleep(drain_time)  # the buckets fill
    yield
    for port in ports:
        change_port(net, port, port.channel)


def _interleave_paths(plan: Plan) -> list[ExpectedPath]:
    """Order the paths so that consecutive pings have different endpoints."""
    rank = {host.name: index for index, host in enumerate(plan.hosts)}
    return sorted(plan.expectations, key=lambda e: ((rank[e.target] - rank[e.source]) % len(rank), rank[e.source]))


def _ping_all(pinger: Pinger, probes: list[Probe], batch_size: int, drain_time: float) -> list[Probe]:
    """Ping each path once, in small batches, and return the unanswered probes."""
    lost = []
    for start in range(0, len(probes), batch_size):
        lost += pinger.ping(probes[start : start + batch_size])
        # Let the links drain before the next batch.
        time.sleep(drain_time)
    return lost


def _summarise_rtt(probe: Probe) -> RttResult:
    expected, samples = probe.path, probe.samples
    count = len(samples)
    measured = sum(samples) / count if expected.jitter and count else sorted(samples)[count // 2] if count else None
    error = expected.jitter / math.sqrt(max(1, count))
    return RttResult(expected.source, expected.target, expected.round_trip, measured, error, count)


def measure_goodput(
    net: Any, plan: Plan, source: str, target: str, size: int | None = None, max_seconds: float = math.inf
) -> GoodputResult:
    """Run a TCP transfer of `size` bytes and measure the goodput of its second half.

    If `size` is None, warm up for three windows and then measure 3 MB or more, for at most `max_seconds`.

    Raises:
        TimeoutError: If the transfer takes over five times as long as expected. On paths that a single flow cannot
            saturate, `measured` is None instead.
        KeyError: If the host pair is unknown.
    """
    paths = {(e.source, e.target): e for e in plan.expectations}
    expected = paths[source, target]
    rate = expected.rate or UNSHAPED_RATE
    bdp = rate * expected.round_trip / 8
    mss, frame_size = plan.framing.mss, plan.framing.frame_size
    ideal_goodput = None if expected.rate is None else expected.rate * mss / frame_size
    if bdp > _MAX_IN_FLIGHT:
        return GoodputResult(source, target, expected.bottleneck, ideal_goodput, None, 0)
    settings = size_probe(plan, expected)
    window = settings.window
    if size is None:
        warmup = _WARMUP_WINDOWS * window
        measured_bytes = max(_MEASURED_BYTES, _MEASURED_PACKETS * settings.gso_max_segs * mss)
        size = warmup + round(min(measured_bytes, rate / 8 * max_seconds))
    else:
        warmup = size // 2
    timeout = 30 + 20 * expected.round_trip + 5 * size * 8 / rate
    # With an ACK for every second segment, a narrow reverse path limits the goodput.
    is_ack_limited = (paths[target, source].rate or math.inf) < 1.1 * rate * HEADER_SIZE / (2 * frame_size)
    if expected.loss or expected.jitter or not settings.is_lossless or is_ack_limited:
        ideal_goodput = None  # a single flow cannot saturate the path
    endpoint = net.get(target).IP(), _PORT

    def transfer(send_buffer: int) -> float | None:
        with _raise_rmem_limit(net.get(target).namespace, plan, window):
            sender, receiver = connect(net.get(source).namespace, net.get(target).namespace, endpoint, timeout)
        with sender, receiver:
            _clamp_window(sender, receiver, settings.pacing_rate, window, send_buffer)
            try:
                return _transfer(sender, receiver, warmup, size, time.monotonic() + timeout)
            except TimeoutError:
                if ideal_goodput is not None:
                    raise
                return None

    with _limit_packet_size(net.get(source), plan, settings.gso_max_segs):
        # A send buffer beyond the window usually wastes memory, but the overhead of small packets can fill it.
        measured = transfer(window * 3 // 4)
        if ideal_goodput and measured and measured < ideal_goodput * (1 - DEFAULT_TOLERANCE.goodput):
            measured = transfer(window * 2)
    return GoodputResult(source, target, expected.bottleneck, ideal_goodput, measured, size)


def estimate_transfer_size(path: ExpectedPath) -> float:
    """Return the approximate number of bytes that `measure_goodput` sends by default."""
    bdp = (path.rate or UNSHAPED_RATE) * path.round_trip / 8
    return 0.0 if bdp > _MAX_IN_FLIGHT else _WARMUP_WINDOWS * bdp + _MEASURED_BYTES


def select_bottleneck_pairs(plan: Plan, limit: int | None = None, seed: int = 0) -> tuple[ExpectedPath, ...]:
    """Select one host pair per bottleneck port, for measuring that port's rate.

    If there are more than `limit` pairs, `limit` of them are sampled, stratified by bandwidth-delay product.
    """
    by_port: dict[str, ExpectedPath] = {}
    for path in plan.expectations:
        if path.bottleneck is not None:
            by_port.setdefault(path.bottleneck, path)
    pairs = sorted(by_port.values(), key=lambda e: (e.rate or 0) * e.round_trip)
    if limit is None or len(pairs) <= limit:
        return tuple(pairs)
    if limit == 0:
        return ()
    bounds = [round(i * len(pairs) / limit) for i in range(limit + 1)]
    rng = Random(seed)
    return tuple(rng.choice(pairs[start:end]) for start, end in pairwise(bounds))


@contextmanager
def _limit_packet_size(host: Any, plan: Plan, segments: int) -> Iterator[None]:
    """Limit the GSO packets of a host's new connections to `segments`."""
    if segments == plan.gso_max_segs:
        yield
        return

    def set_limit(limit: int) -> None:
        for interface in host.intfList():
            interface.set_gso_max_segs(limit)
        host.netlink.flush()

    set_limit(segments)
    try:
        yield
    finally:
        set_limit(plan.gso_max_segs)


@contextmanager
def _raise_rmem_limit(namespace: int, plan: Plan, window: int) -> Iterator[None]:
    """Raise a host's `tcp_rmem` during a handshake if it is below `window` bytes.

    The handshake derives the window scale from this limit (RFC 7323), and no socket option can raise it afterwards.
    """
    key = "net/ipv4/tcp_rmem"
    limits = next((sysctl.value.split() for sysctl in plan.sysctls if sysctl.key == key), None)
    if limits is None or int(limits[2]) >= window:
        yield
        return
    setting = Path("/proc/sys", key)
    with use_netns(namespace):
        setting.write_text(f"{limits[0]} {limits[1]} {2 * window}")
    try:
        yield
    finally:
        with use_netns(namespace):
            setting.write_text(" ".join(limits))


def _clamp_window(sender: socket.socket, receiver: socket.socket, rate: float, window: int, send_buffer: int) -> None:
    """Clamp the window to `window` bytes and pace the sender at `rate` bit/s."""
    receiver.setsockopt(socket.IPPROTO_TCP, _TCP_WINDOW_CLAMP, window)
    # The kernel doubles both sizes. The window is half the receive buffer.
    with suppress(PermissionError):  # without privileges, autotuning grows the buffers a little more slowly
        receiver.setsockopt(socket.SOL_SOCKET, _SO_RCVBUFFORCE, window + 2 * _CHUNK_SIZE)
        sender.setsockopt(socket.SOL_SOCKET, _SO_SNDBUFFORCE, send_buffer + 2 * _CHUNK_SIZE)
    sender.setsockopt(socket.SOL_SOCKET, _SO_MAX_PACING_RATE, struct.pack("=Q", round(rate / 8)))
    # Without loss, Reno stays in slow start until it reaches the clamp.
    sender.setsockopt(socket.IPPROTO_TCP, socket.TCP_CONGESTION, b"reno")


def _transfer(sender: socket.socket, receiver: socket.socket, warmup: int, size: int, deadline: float) -> float:
    """Send `size` bytes plus a tail, and return the goodput between offsets `warmup` and `size` in bit/s."""
    payload, buffer = ZEROS, bytearray(2 * _CHUNK_SIZE)
    sent, received, low_water, total = 0, 0, 0, size + _TAIL_BYTES
    checkpoints: list[tuple[float, int]] = []
    # `select.poll` reads the clock on every call with a timeout, which costs a guest as much as receiving a chunk.
    fds = (_PollFd * 2)(_PollFd(sender.fileno(), select.POLLOUT), _PollFd(receiver.fileno(), select.POLLIN))
    writable, readable = fds
    poll, polls_left, timeout = ctypes.CDLL(None).poll, 0, 0.0
    while received < total:
        next_offset = (warmup, size, total)[len(checkpoints)]
        # A large low-water mark avoids a wakeup per packet.
        if low_water != (low_water := min(_CHUNK_SIZE, next_offset - received)):
            receiver.setsockopt(socket.SOL_SOCKET, socket.SO_RCVLOWAT, low_water)
        if not polls_left:
            polls_left, timeout = _POLLS_PER_CLOCK_READ, deadline - time.monotonic()
            if timeout <= 0:
                raise TimeoutError(f"timed out after {received} of {size} bytes")
        if poll(fds, ctypes.c_ulong(2), math.ceil(min(timeout, 3600) * 1000)) <= 0:
            polls_left = 0
            continue
        polls_left -= 1
        if writable.revents:
            sent += _send(sender, payload[: total - sent])
            if sent == total:
                writable.fd = -1
        if readable.revents:
            count = receiver.recv_into(buffer, 0, socket.MSG_TRUNC)
            if count == 0:
                raise ConnectionError(f"connection closed after {received} of {size} bytes")
            received += count
            if received >= next_offset:
                checkpoints.append((time.monotonic(), received))
    (start, first), (end, last) = checkpoints[:2]
    return (last - first) * 8 / (end - start)


def _send(sender: socket.socket, payload: memoryview) -> int:
    """Send data and return the number of bytes accepted, which can be 0 under memory pressure."""
    try:
        return sender.send(payload)
    except BlockingIOError:
        time.sleep(0.001)
        return 0


@dataclass(frozen=True)
class Mismatch:
    """A measurement outside the tolerance."""

    source: str
    target: str
    metric: str
    measured: str
    expected: str

    def __str__(self) -> str:
        return f"{self.source} to {self.target}: {self.metric} {self.measured}, expected {self.expected}"


def find_mismatches(
    rtts: tuple[RttResult, ...], goodputs: tuple[GoodputResult, ...], tolerance: FidelityConfig = DEFAULT_TOLERANCE
) -> list[Mismatch]:
    """Return the measurements that are out of tolerance. Jitter widens the RTT tolerance by four standard errors."""
    result = []
    for rtt in rtts:
        expected = f"{rtt.expected * 1e3:.3f} ms"
        if rtt.measured is None:
            result.append(Mismatch(rtt.source, rtt.target, "RTT", "no reply", expected))
        elif abs(rtt.measured - rtt.expected) > tolerance.round_trip + 4 * rtt.uncertainty:
            measured = f"{rtt.measured * 1e3:.3f} ms"
            result.append(Mismatch(rtt.source, rtt.target, "RTT", measured, expected))
    for flow in goodputs:
        if flow.expected is None or flow.measured is None:
            continue
        if abs(flow.measured / flow.expected - 1) > tolerance.goodput:
            measured, expected = (f"{rate / 1e6:.3f} Mbit/s" for rate in (flow.measured, flow.expected))
            result.append(Mismatch(flow.source, flow.target, f"goodput over {flow.bottleneck}", measured, expected))
    return result


def format_mismatches(mismatches: Sequence[Mismatch]) -> str:
    """Format mismatches as a table."""
    rows = [("from", "to", "metric", "measured", "expected"), *(astuple(mismatch) for mismatch in mismatches)]
    widths = [max(len(row[column]) for row in rows) for column in range(5)]
    return "\n".join("  ".join(map(str.ljust, row, widths, strict=False)).rstrip() for row in rows)
