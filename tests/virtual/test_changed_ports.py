"""A port that changes while packets wait in it: when each one arrives, by arithmetic, and that none is dropped."""

from __future__ import annotations

import json
from collections.abc import Sequence
from dataclasses import asdict, replace
from pathlib import Path
from typing import Any

import pytest

from testbed.network.model import Channel, Network, Site, Tcp
from testbed.network.planner import plan
from testbed.spec.serialisation import to_plain

from .conftest import boot
from .networks import both

FRAME = 1514
BUNDLE = 10 * FRAME
"""bytes; what hosts hand on at once."""
DELAY = 0.010
FAST = Channel(10e6, DELAY, 120_000)
SLOWEST = replace(FAST, rate=12e3)
NONE = replace(FAST, rate=None, queue=None)
LATE = 1e-4
"""seconds that the guest's own steps take."""

Scene = tuple[list[tuple[float, Channel]], list[tuple[float, int]]]
"""From when on the port is what, and when how many packets are sent at once."""


def burst(*channels: tuple[float, Channel], bundles: int = 3) -> Scene:
    return list(channels), [(0.0, 10)] * bundles


RATES = {
    "a hundredth of a phone line, restored": burst((0, SLOWEST), (2.0, FAST)),
    "a hundredth of the rate, restored": burst((0, replace(FAST, rate=1e5)), (0.5, FAST)),
    "a link that slows down": burst((0, FAST), (0.015, replace(FAST, rate=1e5))),
    "a rate that changes every 10 ms": burst(
        *((step / 100, replace(FAST, rate=10e6 if step % 2 else 2e6)) for step in range(40)), bundles=8
    ),
}
KINDS = ("fifo", "red", "fq_codel")
SMALLER = replace(FAST, rate=1e6, queue=30_000)
QUEUES = {
    f"{kind}: {what}": burst(
        (0, replace(FAST, discipline=kind)), (DELAY + 0.005, replace(after, discipline=kind)), bundles=6
    )
    for kind in KINDS
    for what, after in (("another delay", replace(FAST, delay=0.020)), ("a smaller queue", SMALLER))
}
NO_RATE = {"no rate": burst((0, SLOWEST), (1.0, NONE)), "a rate again": burst((0, NONE), (0.005, FAST))}
SHRINKING = {
    "a delay that shrinks": (
        [(0.0, replace(FAST, rate=1e9, delay=1.0)), (0.95, replace(FAST, rate=1e9, delay=0.1))],
        [(number / 10, 1) for number in range(20)],
    )
}
ROOM = 60_000
CRAMPED = replace(SLOWEST, queue=ROOM)
FULL = {
    f"{kind}, {packets} at once": (
        [(when, replace(CRAMPED, discipline=kind)) for when in (0.0, 0.5)],
        [(0.0, packets)] * (90 // packets),
    )
    for kind in ("fifo", "fq_codel")
    for packets in (1, 10)
}
SCENES: dict[str, Scene] = RATES | QUEUES | NO_RATE | SHRINKING | FULL


@pytest.fixture(scope="module")
def played(kernel: Path, tmp_path_factory: pytest.TempPathFactory) -> dict[str, Any]:
    """What became of each scene, all in one guest."""
    folder = tmp_path_factory.mktemp("changes")
    sites = (Site("h0", ("h0",)), *(Site(kind, (kind,)) for kind in KINDS))
    links = tuple(both("h0", kind, replace(FAST, discipline=kind)) for kind in KINDS)
    network = Network("kinds", sites, links, KINDS, "h0")
    scenes = [([(when, asdict(one)) for when, one in channels], sends) for channels, sends in SCENES.values()]
    files = {"plan": to_plain(plan(network, Tcp())), "scenes": scenes}
    for name, content in files.items():
        (folder / name).write_text(json.dumps(content))
    script = Path(__file__).with_name("guest_changes.py")
    found = boot(kernel, folder, script, str(folder / "plan"), str(folder / "scenes"))
    return dict(zip(SCENES, found, strict=True))


def moment(channels: Sequence[tuple[float, Channel]], size: float) -> float:
    """When a link that always has something to send has sent so many bytes, from `DELAY` on."""
    ends = [when for when, _ in channels[1:]] + [float("inf")]
    for (begin, channel), end in zip(channels, ends, strict=True):
        assert channel.rate is not None
        begin = max(begin, DELAY)
        possible = (end - begin) * channel.rate / 8
        if end > begin and size <= possible:
            return begin + 8 * size / channel.rate
        size -= max(0.0, possible)
    raise AssertionError


@pytest.mark.parametrize("name", RATES)
def test_bytes_flow_at_the_new_rate_from_the_moment_of_the_change(played: dict[str, Any], name: str) -> None:
    """A bundle leaves when those before it are through, and an idle link is one frame ahead."""
    channels, sends = SCENES[name]
    firsts = dict(reversed(played[name]["arrivals"]))
    assert len(played[name]["arrivals"]) == 10 * len(sends)
    for number in range(1, len(sends)):
        earliest, latest = moment(channels, number * BUNDLE - FRAME), moment(channels, number * BUNDLE)
        assert earliest - LATE <= firsts[number] <= latest + LATE


@pytest.mark.parametrize("name", QUEUES)
def test_a_change_drops_nothing_of_any_queue(played: dict[str, Any], name: str) -> None:
    *_, before, after = played[name]["seen"]
    assert before == after
    assert before[2] >= 4 * BUNDLE


@pytest.mark.parametrize("name", FULL)
def test_a_full_queue_holds_the_bytes_of_the_file(played: dict[str, Any], name: str) -> None:
    """Frames, and not the memory that the kernel needs for them."""
    size = FRAME * SCENES[name][1][0][1]
    *_, (drops, _, backlog) = played[name]["seen"]
    assert drops > 0
    assert backlog == ROOM // size * size


@pytest.mark.parametrize("name", NO_RATE)
def test_a_port_that_loses_or_gains_a_rate_drops_nothing_either(played: dict[str, Any], name: str) -> None:
    assert len(played[name]["arrivals"]) == 30


def test_what_waits_leaves_at_once_when_there_is_no_rate_any_more(played: dict[str, Any]) -> None:
    assert [at for _, at in played["no rate"]["arrivals"][10:]] == pytest.approx([1.0] * 20, abs=1e-3)


def test_packets_do_not_overtake_those_before_them_when_a_delay_shrinks(played: dict[str, Any]) -> None:
    """The last one before the change arrives at 1.9 s, and so does all that is sent up to 1.8 s."""
    arrivals = played["a delay that shrinks"]["arrivals"]
    assert [number for number, _ in arrivals] == list(range(20))
    expected = [1 + number / 10 for number in range(10)] + [1.9] * 9 + [2.0]
    assert [at for _, at in arrivals] == pytest.approx(expected, abs=2e-3)
