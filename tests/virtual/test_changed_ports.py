"""Tests for arrival times and drops when a port with queued packets is reconfigured."""

import json
from collections.abc import Sequence
from dataclasses import asdict, replace
from pathlib import Path
from typing import Any

import pytest

from testbed.network.model import Channel, Network, Site, Tcp
from testbed.network.planner import plan_network
from testbed.spec.serialisation import serialise
from tests.support.guest import SCRIPTS, boot
from tests.support.small_networks import make_symmetric_link

pytestmark = pytest.mark.exhaustive

FRAME = 1514
GSO_SIZE = 10 * FRAME
"""Size of a GSO packet in bytes."""
DELAY = 0.010
FAST = Channel(10e6, DELAY, 120_000)
SLOWEST = replace(FAST, rate=12e3)
UNLIMITED = replace(FAST, rate=None, queue=None)
TOLERANCE = 1e-4
"""Allowance for processing time in the guest, in seconds."""
SKEW = 5e-6
"""Seconds by which the system calls that change a port may lag or lead those that send. The arrival times after a
hundredfold slowdown shift by a hundred times as much.
"""

Case = tuple[list[tuple[float, Channel]], list[tuple[float, int]]]
"""Schedules of (time, port settings) and (time, packet count)."""


def make_burst(*channels: tuple[float, Channel], count: int = 3) -> Case:
    return list(channels), [(0.0, 10)] * count


RATES = {
    "12 kbit/s, restored": make_burst((0, SLOWEST), (2.0, FAST)),
    "100 kbit/s, restored": make_burst((0, replace(FAST, rate=1e5)), (0.5, FAST)),
    "a link that slows down": make_burst((0, FAST), (0.015, replace(FAST, rate=1e5))),
    "a rate that changes every 10 ms": make_burst(
        *((step / 100, replace(FAST, rate=10e6 if step % 2 else 2e6)) for step in range(40)), count=8
    ),
}
QDISCS = ("fifo", "red", "fq_codel")
SMALLER = replace(FAST, rate=1e6, queue=30_000)
QUEUES = {
    f"{kind}: {label}": make_burst((0, replace(FAST, qdisc=kind)), (DELAY + 0.005, replace(after, qdisc=kind)), count=6)
    for kind in QDISCS
    for label, after in (("another delay", replace(FAST, delay=0.020)), ("a smaller queue", SMALLER))
}
NO_RATE = {
    "no rate": make_burst((0, SLOWEST), (1.0, UNLIMITED)),
    "a rate again": make_burst((0, UNLIMITED), (0.005, FAST)),
}
SHRINKING = {
    "a delay that shrinks": (
        [(0.0, replace(FAST, rate=1e9, delay=1.0)), (0.95, replace(FAST, rate=1e9, delay=0.1))],
        [(index / 10, 1) for index in range(20)],
    )
}
QUEUE_LIMIT = 60_000
SMALL_QUEUE = replace(SLOWEST, queue=QUEUE_LIMIT)
FULL = {
    f"{kind}, {packets} at once": (
        [(time, replace(SMALL_QUEUE, qdisc=kind)) for time in (0.0, 0.5)],
        [(0.0, packets)] * (90 // packets),
    )
    for kind in ("fifo", "fq_codel")
    for packets in (1, 10)
}
CASES: dict[str, Case] = RATES | QUEUES | NO_RATE | SHRINKING | FULL


@pytest.fixture(scope="module")
def results(kernel: Path, tmp_path_factory: pytest.TempPathFactory) -> dict[str, Any]:
    """Results of all cases, run in a single guest."""
    root = tmp_path_factory.mktemp("changes")
    sites = (Site("h0", ("h0",)), *(Site(kind, (kind,)) for kind in QDISCS))
    links = tuple(make_symmetric_link("h0", kind, replace(FAST, qdisc=kind)) for kind in QDISCS)
    network = Network("kinds", sites, links, QDISCS, "h0")
    cases = [([(time, asdict(channel)) for time, channel in channels], sends) for channels, sends in CASES.values()]
    files = {"plan": serialise(plan_network(network, Tcp())), "cases": cases}
    for name, content in files.items():
        (root / name).write_text(json.dumps(content))
    script = SCRIPTS / "reconfigure_port.py"
    outputs = boot(kernel, root, script, str(root / "plan"), str(root / "cases"))
    return dict(zip(CASES, outputs, strict=True))


def compute_send_time(channels: Sequence[tuple[float, Channel]], size: float) -> float:
    """Return the time at which a backlogged link that starts at `DELAY` has sent `size` bytes."""
    ends = [time for time, _ in channels[1:]] + [float("inf")]
    for (begin, channel), end in zip(channels, ends, strict=True):
        assert channel.rate is not None
        begin = max(begin, DELAY)
        capacity = (end - begin) * channel.rate / 8
        if end > begin and size <= capacity:
            return begin + 8 * size / channel.rate
        size -= max(0.0, capacity)
    raise AssertionError


@pytest.mark.parametrize("name", RATES)
def test_rate_change_applies_immediately(results: dict[str, Any], name: str) -> None:
    """A GSO packet departs once its predecessors are serialised. An idle link has one frame of credit."""
    channels, sends = CASES[name]
    first_arrivals = dict(reversed(results[name]["arrivals"]))
    assert len(results[name]["arrivals"]) == 10 * len(sends)
    schedules = [[(time + skew, channel) for time, channel in channels] for skew in (-SKEW, SKEW)]
    for index in range(1, len(sends)):
        earliest = min(compute_send_time(schedule, index * GSO_SIZE - FRAME) for schedule in schedules)
        latest = compute_send_time(channels, index * GSO_SIZE)
        assert earliest - TOLERANCE <= first_arrivals[index] <= latest + TOLERANCE


@pytest.mark.parametrize("name", QUEUES)
def test_reconfiguration_drops_no_packets(results: dict[str, Any], name: str) -> None:
    *_, before, after = results[name]["counters"]
    assert before == after
    assert before[2] >= 4 * GSO_SIZE


@pytest.mark.parametrize("name", FULL)
def test_queue_limit_matches_configuration(results: dict[str, Any], name: str) -> None:
    """The limit counts frame bytes, not kernel buffer memory."""
    size = FRAME * CASES[name][1][0][1]
    *_, (drops, _, backlog) = results[name]["counters"]
    assert drops > 0
    assert backlog == QUEUE_LIMIT // size * size


@pytest.mark.parametrize("name", NO_RATE)
def test_toggling_rate_limit_drops_no_packets(results: dict[str, Any], name: str) -> None:
    assert len(results[name]["arrivals"]) == 30


def test_removing_rate_limit_flushes_queue(results: dict[str, Any]) -> None:
    assert [time for _, time in results["no rate"]["arrivals"][10:]] == pytest.approx([1.0] * 20, abs=1e-3)


def test_reducing_delay_does_not_reorder_packets(results: dict[str, Any]) -> None:
    """The last packet before the change arrives at 1.9 s, as do all packets sent up to 1.8 s."""
    arrivals = results["a delay that shrinks"]["arrivals"]
    assert [index for index, _ in arrivals] == list(range(20))
    expected = [1 + index / 10 for index in range(10)] + [1.9] * 9 + [2.0]
    assert [time for _, time in arrivals] == pytest.approx(expected, abs=2e-3)
