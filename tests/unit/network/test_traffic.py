"""When other traffic is sent, and how much of it."""

from __future__ import annotations

from itertools import takewhile

import numpy as np
import pytest
from pydantic import ValidationError

from testbed.network.traffic import Traffic, transfers
from testbed.spec.network.topology import topology
from testbed.spec.parsing.diagnostics import faults_of


def until(traffic: Traffic, seconds: float) -> np.ndarray:
    found = transfers(traffic, np.random.default_rng(1))
    return np.array(list(takewhile(lambda one: one[0] < seconds, found)))


def test_a_steady_sender_keeps_its_rate() -> None:
    times, sizes = until(Traffic("a", "b", 1e6), 60.0).T
    assert sizes.sum() == pytest.approx(1e6 * 60 / 8, rel=1e-3) and np.diff(times) == pytest.approx(0.1)


def test_one_that_pauses_sends_for_its_share_of_the_time() -> None:
    """On for 2 s and off for 6 s on average: a quarter; some 12,500 turns, so within a few per cent."""
    _, sizes = until(Traffic("a", "b", 8e4, on=2.0, off=6.0), 1e5).T
    assert sizes.sum() == pytest.approx(8e4 * 1e5 / 8 / 4, rel=0.05)


@pytest.mark.parametrize("on", [0.01, 0.1, 1.0])
def test_short_turns_send_no_more_than_their_share(on: float) -> None:
    """On half of the time, however short the turns are."""
    _, sizes = until(Traffic("a", "b", 8e6, on=on, off=on), 5000.0 * on).T
    assert sizes.sum() == pytest.approx(8e6 * 5000 * on / 8 / 2, rel=0.06)


def test_sizes_with_a_heavy_tail_have_the_mean_and_most_are_small() -> None:
    """Pareto with alpha 1.5: the median is 2^(1/1.5) of the least, which is a third of the mean."""
    times, sizes = until(Traffic("a", "b", 8e6, size=1e5), 1e5).T
    assert len(times) == pytest.approx(1e5 * 8e6 / 8 / 1e5, rel=0.01)
    assert np.median(sizes) == pytest.approx(1e5 / 3 * 2 ** (1 / 1.5), rel=0.01)
    assert sizes.max() > 100 * sizes.mean()
    assert sizes.mean() == pytest.approx(1e5, rel=0.15)  # slow to settle: no variance


STAR = {"preset": "star", "workers": 3, "links": {"rate": "8 Mbit/s", "delay": "5 ms"}}


def test_a_file_names_hosts_and_units() -> None:
    written = [
        {"between": ["w1", "w2"], "rate": "10 Mbit/s"},
        {"between": ["w2", "server"], "rate": "1 Mbit/s", "on": "5 s", "off": "20 s"},
        {"between": ["w3", "w1"], "rate": "5 Mbit/s", "size": "1 MB"},
    ]
    assert topology({**STAR, "traffic": written}, ()).traffic == (
        Traffic("w1", "w2", 10e6), Traffic("w2", "server", 1e6, 5.0, 20.0), Traffic("w3", "w1", 5e6, size=1_000_000),
    )  # fmt: skip


@pytest.mark.parametrize(
    ("sender", "fault"),
    [
        ({"between": ["w1", "w9"], "rate": "1 Mbit/s"},
         'between[1]: "w9" is not a host of this network. Known: server, w1, w2, w3.'),
        ({"between": ["w1", "w1"], "rate": "1 Mbit/s"}, 'between: leads from "w1" to itself; name two hosts.'),
        ({"between": ["w1", "w2"], "rate": "1 Mbit/s", "on": "1 s"},
         'off: is missing; a sender that pauses needs both, like "on: 5 s, off: 20 s".'),
        ({"between": ["w1", "w2"]}, 'rate: is missing; write it like "rate: 10 Mbit/s".'),
    ],
)  # fmt: skip
def test_what_is_wrong_with_a_sender(sender: object, fault: str) -> None:
    with pytest.raises(ValidationError) as refused:
        topology({**STAR, "traffic": [sender]}, ())
    assert [str(one) for one in faults_of(refused.value, "x", lambda place: 1)] == [f"x:1: traffic[0].{fault}"]
