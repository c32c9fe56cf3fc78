"""Tests of background traffic schedules and their parsing."""

from itertools import takewhile

import numpy as np
import pytest
from pydantic import ValidationError

from testbed.network.traffic import Traffic, generate_transfers
from testbed.spec.network.topology import parse_topology
from testbed.spec.parsing.diagnostics import to_diagnostics


def sample_transfers(traffic: Traffic, seconds: float) -> np.ndarray:
    schedule = generate_transfers(traffic, np.random.default_rng(1))
    return np.array(list(takewhile(lambda transfer: transfer[0] < seconds, schedule)))


def test_constant_rate() -> None:
    times, sizes = sample_transfers(Traffic("a", "b", 1e6), 60.0).T
    assert sizes.sum() == pytest.approx(1e6 * 60 / 8, rel=1e-3) and np.diff(times) == pytest.approx(0.1)


def test_on_off_duty_cycle() -> None:
    """The duty cycle is 25%. About 12,500 cycles keep the sampling error within a few percent."""
    _, sizes = sample_transfers(Traffic("a", "b", 8e4, on=2.0, off=6.0), 1e5).T
    assert sizes.sum() == pytest.approx(8e4 * 1e5 / 8 / 4, rel=0.05)


@pytest.mark.parametrize("on", [0.01, 0.1, 1.0])
def test_short_on_periods_preserve_duty_cycle(on: float) -> None:
    """The duty cycle is 50% even if periods are shorter than the send interval."""
    _, sizes = sample_transfers(Traffic("a", "b", 8e6, on=on, off=on), 5000.0 * on).T
    assert sizes.sum() == pytest.approx(8e6 * 5000 * on / 8 / 2, rel=0.06)


@pytest.mark.exhaustive
def test_pareto_size_distribution() -> None:
    """For alpha = 1.5, the minimum is a third of the mean and the median is 2^(1/1.5) times the minimum."""
    times, sizes = sample_transfers(Traffic("a", "b", 8e6, size=1e5), 1e5).T
    assert len(times) == pytest.approx(1e5 * 8e6 / 8 / 1e5, rel=0.01)
    assert np.median(sizes) == pytest.approx(1e5 / 3 * 2 ** (1 / 1.5), rel=0.01)
    assert sizes.max() > 100 * sizes.mean()
    assert sizes.mean() == pytest.approx(1e5, rel=0.15)  # infinite variance, so convergence is slow


STAR = {"preset": "star", "workers": 3, "links": {"bandwidth": "8 Mbit/s", "delay": "5 ms"}}


def test_parses_traffic() -> None:
    entries = [
        {"between": ["w1", "w2"], "bandwidth": "10 Mbit/s"},
        {"between": ["w2", "server"], "bandwidth": "1 Mbit/s", "on": "5 s", "off": "20 s"},
        {"between": ["w3", "w1"], "bandwidth": "5 Mbit/s", "size": "1 MB"},
    ]
    assert parse_topology({**STAR, "traffic": entries}, ()).traffic == (
        Traffic("w1", "w2", 10e6), Traffic("w2", "server", 1e6, 5.0, 20.0), Traffic("w3", "w1", 5e6, size=1_000_000),
    )  # fmt: skip


@pytest.mark.parametrize(
    ("sender", "message"),
    [
        ({"between": ["w1", "w9"], "bandwidth": "1 Mbit/s"},
         'between[1]: "w9" is not a host of this network. Choices: server, w1, w2, w3.'),
        ({"between": ["w1", "w1"], "bandwidth": "1 Mbit/s"},
         'between: source and destination must differ, got "w1" for both.'),
        ({"between": ["w1", "w2"], "bandwidth": "1 Mbit/s", "on": "1 s"},
         'off: "on" and "off" must be set together, e.g. "on: 5 s, off: 20 s".'),
        ({"between": ["w1", "w2"]}, 'bandwidth: missing required key; use e.g. "bandwidth: 10 Mbit/s".'),
    ],
)  # fmt: skip
def test_rejects_invalid_traffic(sender: object, message: str) -> None:
    with pytest.raises(ValidationError) as exc_info:
        parse_topology({**STAR, "traffic": [sender]}, ())
    assert [str(error) for error in to_diagnostics(exc_info.value, "x", lambda path: 1)] == [
        f"x:1: traffic[0].{message}"
    ]
