"""Tests of link effects, event expansion and event parsing."""

import math
from dataclasses import replace
from itertools import pairwise
from pathlib import Path

import numpy as np
import pytest
from pydantic import ValidationError

from testbed.network.dynamics import Event, expand_diurnal, expand_events, expand_loss_bursts, expand_moving_slowdown
from testbed.network.link_state import Effect, build_timeline, with_peak_links
from testbed.network.model import Change, Channel, Link, Network, Site, Tcp
from testbed.network.planner import plan_network
from testbed.network.presets import UNSHAPED, mesh, star
from testbed.spec.network.topology import parse_topology
from testbed.spec.parsing.diagnostics import to_diagnostics
from tests.support.result_factory import list_link_changes

FOREVER = math.inf
NETWORK = Network(
    "line", (Site("a", ("h1",)), Site("b", ()), Site("c", ("h2",))),
    (Link("a", "b", Channel(10e6, 0.01), Channel(20e6, 0.03)), Link("b", "c", Channel(8e6, 0.02), Channel(8e6, 0.02))),
    ("h1", "h2"),
)  # fmt: skip


def list_rates(changes: tuple[Change, ...]) -> list[tuple[float, str, float | None, float | None]]:
    return [(change.time, change.link.a, change.link.forward.rate, change.link.backward.rate) for change in changes]


def test_expiring_effect_reverts_only_its_change() -> None:
    slow, slower = Effect(10, 40, "a", "b", slowdown=2), Effect(20, 30, "b", "a", slowdown=5)
    assert list_rates(build_timeline(NETWORK, [slower, slow], 100)) == [
        (10, "a", 5e6, 10e6), (20, "a", 1e6, 2e6), (30, "a", 5e6, 10e6), (40, "a", 10e6, 20e6),
    ]  # fmt: skip


def test_effect_overrides_only_given_fields() -> None:
    (change,) = build_timeline(NETWORK, [Effect(5, FOREVER, "b", "c", delay=0.2, loss=0.01)], 100)
    assert change == Change(5, Link("b", "c", Channel(8e6, 0.2, loss=0.01), Channel(8e6, 0.2, loss=0.01)))
    # An absolute rate overrides earlier slowdowns, and later slowdowns apply on top of it.
    effects = [
        Effect(1, FOREVER, "a", "b", slowdown=4),
        Effect(2, FOREVER, "a", "b", rate=6e6),
        Effect(3, FOREVER, "a", "b", slowdown=3),
    ]
    assert [rate for _, _, rate, _ in list_rates(build_timeline(NETWORK, effects, 100))] == [2.5e6, 6e6, 2e6]


def test_link_down_takes_precedence_and_traces_apply_first() -> None:
    cut = [
        Effect(5, 55, "a", "b", loss=1),
        Effect(10, 12, "a", "b", loss=0.2),
        Effect(20, FOREVER, "a", "b", loss=0.01),
    ]
    assert [(change.time, change.link.forward.loss) for change in build_timeline(NETWORK, cut, 100)] == [
        (5, 1),
        (55, 0.01),
    ]
    steps = [Effect(start, start + 10, "b", "c", rate=rate, order=0) for start, rate in ((0, 8e6), (10, 4e6))]
    slowed = build_timeline(NETWORK, [*steps, Effect(5, 15, "b", "c", slowdown=2)], 100)
    assert [(time, rate) for time, _, rate, _ in list_rates(slowed)] == [(5, 4e6), (10, 2e6), (15, 4e6), (20, 8e6)]


def test_timeline_is_sorted_and_truncated() -> None:
    effects = [
        Effect(50, 60, "a", "b", slowdown=2),
        Effect(10, FOREVER, "b", "c", slowdown=2),
        Effect(99, FOREVER, "a", "b", slowdown=9),
    ]
    assert [time for time, *_ in list_rates(build_timeline(NETWORK, effects, 60))] == [10, 50]
    assert build_timeline(NETWORK, [Effect(10, 20, "a", "b", slowdown=1.0)], 60) == ()


STAR_NETWORK = star([(Channel(1e6, 0.01), Channel(1e6, 0.01))] * 8)
SITE_PAIRS = [(link.a, link.b) for link in STAR_NETWORK.links]


def test_moving_slowdown_never_repeats_link() -> None:
    effects = expand_moving_slowdown(
        SITE_PAIRS, np.random.default_rng(1), 300.0 * 2000, start=0.0, period=300.0, low=2.0, high=100.0
    )
    assert len(effects) == 2000
    assert all(item.end == successor.start and item.a != successor.a for item, successor in pairwise(effects))
    slow = [effect.slowdown for effect in effects]
    # Uniform from 2 to 100: mean 51, standard error 98 / sqrt(12 * 2000).
    assert 2 <= min(slow) < 4 < 98 < max(slow) <= 100 and np.mean(slow) == pytest.approx(51, abs=4 * 0.63)
    assert {effect.a for effect in effects} == {f"site{i}" for i in range(1, 9)}
    result = build_timeline(STAR_NETWORK, effects, 1000.0)
    assert [item.time for item in result] == [0, 300, 300, 600, 600, 900, 900]


def test_moving_slowdown_skips_links_without_traffic() -> None:
    network = replace(mesh(4, UNSHAPED, (Channel(1e6, 0.01), Channel(1e6, 0.01))), workers=("w1", "w3"))
    numbers = {"start": 0.0, "period": 1.0, "least": 2.0, "most": 100.0}
    event = Event("wandering", tuple((link.a, link.b) for link in network.links), numbers)
    changes = expand_events(network, [event], [np.random.default_rng(1)], 20.0)
    assert {(change.link.a, change.link.b) for change in changes} == {("site1", "site3")}


def test_moving_slowdown_on_single_link_has_no_gaps() -> None:
    effects = expand_moving_slowdown(
        SITE_PAIRS[:1], np.random.default_rng(1), 50.0, start=0.1, period=0.7, low=10.0, high=10.0
    )
    assert [effect.end for effect in effects[:-1]] == [effect.start for effect in effects[1:]]


def test_burst_frequency_and_duration() -> None:
    effects = expand_loss_bursts(SITE_PAIRS[:1], np.random.default_rng(1), 1e6, every=50.0, duration=5.0, loss=0.2)
    lengths = np.array([effect.end - effect.start for effect in effects])
    # About 20,000 exponential durations, so the standard error is mean / sqrt(20,000).
    assert len(effects) == pytest.approx(20_000, rel=0.03)
    assert lengths.mean() == pytest.approx(5.0, abs=4 * 5.0 / 20_000**0.5)
    assert all(first.end < second.start and first.loss == 0.2 for first, second in pairwise(effects))


def test_diurnal_minimum_is_at_half_period() -> None:
    result = build_timeline(
        STAR_NETWORK, expand_diurnal(SITE_PAIRS[:1], np.random.default_rng(1), 48.0, day=24.0, slowdown=4.0), 48.0
    )
    rates = {change.time: change.link.forward.rate for change in result}
    assert len(rates) == len(result) == 47  # one change per hour, except for the first
    assert [rates[12.0], rates[36.0], min(rates.values())] == pytest.approx([1e6 / 4] * 3)
    assert [rates[24.0], rates[6.0], rates[18.0]] == pytest.approx([1e6, 5e6 / 8, 5e6 / 8])


def test_plan_accounts_for_later_changes() -> None:
    long, fast = (
        Link("a", "b", Channel(1e6, 0.5), Channel(1e6, 0.5)),
        Link("a", "b", Channel(9e8, 0.0), Channel(9e8, 0.0)),
    )
    (first, second) = with_peak_links(NETWORK, [Change(1, long), Change(2, fast)]).links
    assert (first.forward, first.backward) == (Channel(9e8, 0.5), Channel(9e8, 0.5))
    assert second == NETWORK.links[1]
    assert plan_network(NETWORK, Tcp()).gso_max_segs == 10
    lossy = Link("a", "b", Channel(1e6, 0.5, loss=0.1), Channel(1e6, 0.5))
    assert plan_network(NETWORK, Tcp(), [Change(1, lossy)]).gso_max_segs == 1


STAR = {"preset": "star", "workers": 2, "links": {"bandwidth": "8 Mbit/s", "delay": "5 ms"}}


def test_parses_events_and_seeds_expansion() -> None:
    events = [
        {"at": "1 min", "between": ["hub", "site2"], "slowdown": 4, "duration": "30 s"},
        {"at": "70 s", "between": ["site1", "hub"], "bandwidth": "1 Mbit/s", "loss": "1%"},
    ]
    result = list_link_changes(parse_topology({**STAR, "events": events}, ()), 1, 120.0)
    lossy = Channel(1e6, 0.005, loss=0.01)
    slow, normal = Channel(2e6, 0.005), Channel(8e6, 0.005)
    assert result == (
        Change(60, Link("site2", "hub", slow, slow)),
        Change(70, Link("site1", "hub", lossy, lossy)),
        Change(90, Link("site2", "hub", normal, normal)),
    )
    result = parse_topology({**STAR, "events": [{"every": "5 s", "slowdown": [2, 100], "after": "3 s"}]}, ())
    assert (
        list_link_changes(result, 1, 120.0)
        == list_link_changes(result, 1, 120.0)
        != list_link_changes(result, 2, 120.0)
    )
    assert list_link_changes(result, 1, 120.0)[0].time == 3


def test_site_outage_and_link_flapping() -> None:
    events = [{"at": "10 s", "site": "hub", "cut": True, "duration": "5 s"},
               {"at": "20 s", "between": ["site1", "hub"], "flap": "2 s", "duration": "7 s"}]  # fmt: skip
    result = list_link_changes(parse_topology({**STAR, "events": events}, ()), 1, 120.0)
    losses = [(change.time, change.link.a, change.link.forward.loss, change.link.backward.loss) for change in result]
    assert losses == [
        (10, "site1", 1, 1), (10, "site2", 1, 1), (15, "site1", 0, 0), (15, "site2", 0, 0),
        (20, "site1", 1, 1), (22, "site1", 0, 0), (24, "site1", 1, 1), (26, "site1", 0, 0),
    ]  # fmt: skip


def replay_trace(root: Path, trace: str, horizon: float) -> tuple[Change, ...]:
    """Return the changes that a trace causes on an 8 Mbit/s link."""
    (root / "lte.csv").write_text(trace)
    events = [{"trace": str(root / "lte.csv"), "between": ["site1", "hub"]}]
    return list_link_changes(parse_topology({**STAR, "events": events}, ()), 1, horizon)


def test_trace_loops(tmp_path: Path) -> None:
    result = replay_trace(tmp_path, "time_s,mbit_per_s\n10,2\n13,1\n15,\n", 12.0)
    assert [(change.time, change.link.forward.rate) for change in result] == [
        (0, 2e6),
        (3, 1e6),
        (5, 2e6),
        (8, 1e6),
        (10, 2e6),
    ]


def test_trace_outage_takes_link_down(tmp_path: Path) -> None:
    """Queues drain at the previous trace rate in every repetition, never at the configured 8 Mbit/s."""
    result = replay_trace(tmp_path, "time_s,mbit_per_s\n0,0\n1,2\n2,0\n4,1\n5,\n", 10.0)
    assert [(change.time, change.link.forward.rate, change.link.backward.loss) for change in result] == [
        (0, 1e6, 1), (1, 2e6, 0), (2, 2e6, 1), (4, 1e6, 0), (5, 1e6, 1), (6, 2e6, 0), (7, 2e6, 1), (9, 1e6, 0)
    ]  # fmt: skip


def test_constant_trace_yields_one_change(tmp_path: Path) -> None:
    """One frame of 1,514 bytes each millisecond, for a day."""
    (change,) = replay_trace(tmp_path, "1\n", 86_400.0)
    assert (change.time, change.link.forward.rate) == (0, pytest.approx(12.112e6))


@pytest.mark.parametrize(
    ("events", "message"),
    [
        ({"at": "1 s"},
         'events: expected a list of events such as [{at: 60 s, between: [paris, tokyo], slowdown: 20}], '
         'got a mapping.'),
        ([{"at": "1 s", "between": ["site1", "hub"]}],
         'events[0]: event has no effect; set "slowdown", "bandwidth", "delay", "loss", "cut" or "flap".'),
        ([{"at": "1 s", "between": ["site1", "hbu"], "slowdown": 2}],
         'events[0].between[1]: "hbu" is not a site of this network; did you mean "hub"? Choices: hub, site1, site2.'),
        ([{"at": "1 s", "between": ["site1", "site2"], "slowdown": 2}],
         'events[0].between: no link between "site1" and "site2"; specify two adjacent sites.'),
        ([{"at": "1 s", "between": ["site1", "hub"], "bandwidth": "-3 Mbit/s"}],
         'events[0].bandwidth: must not be negative, got "-3 Mbit/s".'),
        ([{"at": 3, "between": ["site1", "hub"], "slowdown": 2}],
         'events[0].at: 3 has no unit; expected a duration such as "20 ms".'),
        ([{"every": "5 min", "slowdown": [100, 2]}],
         'events[0].slowdown: invalid range: expected 0 < min <= max, e.g. [2, 100].'),
        ([{"at": "1 s", "slowdown": 3}],
         'events[0]: no link selected; add e.g. "between: [paris, tokyo]" or "site: tokyo".'),
        ([{"at": "1 s", "slowdown": 3, "site": "hob"}],
         'events[0].site: "hob" is not a site of this network; did you mean "hub"? Choices: hub, site1, site2.'),
        ([{"bursts": "2 s", "duration": "3 s", "loss": "10%"}],
         'events[0].duration: must be less than the interval between bursts.'),
        ([{"every": "0 s", "slowdown": 3}], 'events[0].every: must be greater than 0, got "0 s".'),
        ([{"every": "1 ns", "slowdown": 3}], 'events[0].every: must be at least 0.001, got "1 ns".'),
        (
            [{"every": "1 s", "slowdown": 10**400}],
            'events[0].slowdown: invalid range: expected 0 < min <= max, e.g. [2, 100].',
        ),
    ],
)  # fmt: skip
def test_rejects_invalid_events(events: object, message: str) -> None:
    with pytest.raises(ValidationError) as exc_info:
        parse_topology({**STAR, "events": events}, ())
    assert [str(error) for error in to_diagnostics(exc_info.value, "x.yaml", lambda path: 1)] == [
        f"x.yaml:1: {message}"
    ]
