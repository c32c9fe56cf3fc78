"""What becomes of links: effects that overlap, a slowness that wanders, and how a file says it."""

from __future__ import annotations

import math
from itertools import pairwise
from pathlib import Path

import numpy as np
import pytest
from pydantic import ValidationError

from testbed.network.dynamics import bursts, daily, wandering
from testbed.network.link_state import Effect, timeline, with_peak_links
from testbed.network.model import Change, Channel, Link, Network, Site, Tcp
from testbed.network.planner import plan
from testbed.network.presets import star
from testbed.spec.network.topology import topology
from testbed.spec.parsing.diagnostics import faults_of
from tests.support.result_factory import changes

EVER = math.inf
NETWORK = Network(
    "line", (Site("a", ("h1",)), Site("b", ()), Site("c", ("h2",))),
    (Link("a", "b", Channel(10e6, 0.01), Channel(20e6, 0.03)), Link("b", "c", Channel(8e6, 0.02), Channel(8e6, 0.02))),
    ("h1", "h2"),
)  # fmt: skip


def rates(changes: tuple[Change, ...]) -> list[tuple[float, str, float | None, float | None]]:
    return [(one.time, one.link.a, one.link.forward.rate, one.link.backward.rate) for one in changes]


def test_an_effect_that_ends_takes_back_its_own_change_only() -> None:
    slow, slower = Effect(10, 40, "a", "b", slow=2), Effect(20, 30, "b", "a", slow=5)
    assert rates(timeline(NETWORK, [slower, slow], 100)) == [
        (10, "a", 5e6, 10e6), (20, "a", 1e6, 2e6), (30, "a", 5e6, 10e6), (40, "a", 10e6, 20e6),
    ]  # fmt: skip


def test_a_value_replaces_what_stands_there_and_what_is_not_said_stays() -> None:
    (change,) = timeline(NETWORK, [Effect(5, EVER, "b", "c", delay=0.2, loss=0.01)], 100)
    assert change == Change(5, Link("b", "c", Channel(8e6, 0.2, loss=0.01), Channel(8e6, 0.2, loss=0.01)))
    # An earlier factor is part of what a later value replaces, a later factor counts on top of it.
    effects = [
        Effect(1, EVER, "a", "b", slow=4),
        Effect(2, EVER, "a", "b", rate=6e6),
        Effect(3, EVER, "a", "b", slow=3),
    ]
    assert [rate for _, _, rate, _ in rates(timeline(NETWORK, effects, 100))] == [2.5e6, 6e6, 2e6]


def test_a_cut_link_stays_cut_and_traced_rates_are_slowed_down() -> None:
    cut = [Effect(5, 55, "a", "b", loss=1), Effect(10, 12, "a", "b", loss=0.2), Effect(20, EVER, "a", "b", loss=0.01)]
    assert [(one.time, one.link.forward.loss) for one in timeline(NETWORK, cut, 100)] == [(5, 1), (55, 0.01)]
    steps = [Effect(begin, begin + 10, "b", "c", rate=rate, order=0) for begin, rate in ((0, 8e6), (10, 4e6))]
    slowed = timeline(NETWORK, [*steps, Effect(5, 15, "b", "c", slow=2)], 100)
    assert [(time, rate) for time, _, rate, _ in rates(slowed)] == [(5, 4e6), (10, 2e6), (15, 4e6), (20, 8e6)]


def test_links_change_in_the_order_of_time_until_the_horizon() -> None:
    effects = [Effect(50, 60, "a", "b", slow=2), Effect(10, EVER, "b", "c", slow=2), Effect(99, EVER, "a", "b", slow=9)]
    assert [time for time, *_ in rates(timeline(NETWORK, effects, 60))] == [10, 50]
    assert timeline(NETWORK, [Effect(10, 20, "a", "b", slow=1.0)], 60) == ()


EIGHT = star([(Channel(1e6, 0.01), Channel(1e6, 0.01))] * 8)
ENDS = [(link.a, link.b) for link in EIGHT.links]


def test_one_link_is_slow_at_a_time_and_never_the_same_twice() -> None:
    effects = wandering(ENDS, np.random.default_rng(1), 300.0 * 2000, start=0.0, period=300.0, least=2.0, most=100.0)
    assert len(effects) == 2000
    assert all(one.end == other.start and one.a != other.a for one, other in pairwise(effects))
    slow = [effect.slow for effect in effects]
    # Uniform from 2 to 100: mean 51, standard error 98 / sqrt(12 * 2000).
    assert 2 <= min(slow) < 4 < 98 < max(slow) <= 100 and np.mean(slow) == pytest.approx(51, abs=4 * 0.63)
    assert {effect.a for effect in effects} == {f"site{number}" for number in range(1, 9)}
    found = timeline(EIGHT, effects, 1000.0)
    assert [one.time for one in found] == [0, 300, 300, 600, 600, 900, 900]


def test_an_only_link_is_never_itself_between_two_spells() -> None:
    effects = wandering(ENDS[:1], np.random.default_rng(1), 50.0, start=0.1, period=0.7, least=10.0, most=10.0)
    assert [one.end for one in effects[:-1]] == [one.start for one in effects[1:]]


def test_bursts_last_and_come_as_often_as_asked() -> None:
    found = bursts(ENDS[:1], np.random.default_rng(1), 1e6, every=50.0, last=5.0, loss=0.2)
    lengths = np.array([effect.end - effect.start for effect in found])
    # 20,000 of them; exponential lengths, so the standard error of their mean is the mean / sqrt(20,000).
    assert len(found) == pytest.approx(20_000, rel=0.03)
    assert lengths.mean() == pytest.approx(5.0, abs=4 * 5.0 / 20_000**0.5)
    assert all(one.end < other.start and one.loss == 0.2 for one, other in pairwise(found))


def test_a_day_is_slowest_at_its_middle() -> None:
    found = timeline(EIGHT, daily(ENDS[:1], np.random.default_rng(1), 48.0, day=24.0, slow=4.0), 48.0)
    rates = {change.time: change.link.forward.rate for change in found}
    assert len(rates) == len(found) == 47  # an hour is another rate than the one before; the first is the file's own
    assert [rates[12.0], rates[36.0], min(rates.values())] == pytest.approx([1e6 / 4] * 3)
    assert [rates[24.0], rates[6.0], rates[18.0]] == pytest.approx([1e6, 5e6 / 8, 5e6 / 8])


def test_sockets_have_room_for_a_link_at_its_longest_and_fastest() -> None:
    long, fast = (
        Link("a", "b", Channel(1e6, 0.5), Channel(1e6, 0.5)),
        Link("a", "b", Channel(9e8, 0.0), Channel(9e8, 0.0)),
    )
    (first, second) = with_peak_links(NETWORK, [Change(1, long), Change(2, fast)]).links
    assert (first.forward, first.backward) == (Channel(9e8, 0.5), Channel(9e8, 0.5))
    assert second == NETWORK.links[1]
    assert plan(NETWORK, Tcp()).segments == 10
    lossy = Link("a", "b", Channel(1e6, 0.5, loss=0.1), Channel(1e6, 0.5))
    assert plan(NETWORK, Tcp(), [Change(1, lossy)]).segments == 1


STAR = {"preset": "star", "workers": 2, "links": {"rate": "8 Mbit/s", "delay": "5 ms"}}


def test_a_file_says_it_in_units_and_the_seed_decides_the_rest() -> None:
    written = [
        {"at": "1 min", "between": ["hub", "site2"], "slow": 4, "lasts": "30 s"},
        {"at": "70 s", "between": ["site1", "hub"], "rate": "1 Mbit/s", "loss": "1 %"},
    ]
    found = changes(topology({**STAR, "events": written}, ()), 1, 120.0)
    lossy = Channel(1e6, 0.005, loss=0.01)
    slow, normal = Channel(2e6, 0.005), Channel(8e6, 0.005)
    assert found == (
        Change(60, Link("site2", "hub", slow, slow)),
        Change(70, Link("site1", "hub", lossy, lossy)),
        Change(90, Link("site2", "hub", normal, normal)),
    )
    found = topology({**STAR, "events": [{"every": "5 s", "slow": [2, 100], "after": "3 s"}]}, ())
    assert changes(found, 1, 120.0) == changes(found, 1, 120.0) != changes(found, 2, 120.0)
    assert changes(found, 1, 120.0)[0].time == 3


def test_a_site_is_cut_off_and_a_link_flaps() -> None:
    written = [{"at": "10 s", "site": "hub", "cut": True, "lasts": "5 s"},
               {"at": "20 s", "between": ["site1", "hub"], "flap": "2 s", "lasts": "7 s"}]  # fmt: skip
    found = changes(topology({**STAR, "events": written}, ()), 1, 120.0)
    losses = [(one.time, one.link.a, one.link.forward.loss, one.link.backward.loss) for one in found]
    assert losses == [
        (10, "site1", 1, 1), (10, "site2", 1, 1), (15, "site1", 0, 0), (15, "site2", 0, 0),
        (20, "site1", 1, 1), (22, "site1", 0, 0), (24, "site1", 1, 1), (26, "site1", 0, 0),
    ]  # fmt: skip


def traced(folder: Path, trace: str, horizon: float) -> tuple[Change, ...]:
    """What becomes of a link of 8 Mbit/s."""
    (folder / "lte.csv").write_text(trace)
    written = [{"trace": str(folder / "lte.csv"), "between": ["site1", "hub"]}]
    return changes(topology({**STAR, "events": written}, ()), 1, horizon)


def test_a_trace_begins_anew_when_it_is_over(tmp_path: Path) -> None:
    found = traced(tmp_path, "time_s,mbit_per_s\n10,2\n13,1\n15,\n", 12.0)
    assert [(one.time, one.link.forward.rate) for one in found] == [(0, 2e6), (3, 1e6), (5, 2e6), (8, 1e6), (10, 2e6)]


def test_an_outage_of_a_trace_cuts_the_link(tmp_path: Path) -> None:
    """What waits there leaves at the rate before, in each round: the link's own 8 Mbit/s never come back."""
    found = traced(tmp_path, "time_s,mbit_per_s\n0,0\n1,2\n2,0\n4,1\n5,\n", 10.0)
    assert [(one.time, one.link.forward.rate, one.link.backward.loss) for one in found] == [
        (0, 1e6, 1), (1, 2e6, 0), (2, 2e6, 1), (4, 1e6, 0), (5, 1e6, 1), (6, 2e6, 0), (7, 2e6, 1), (9, 1e6, 0)
    ]  # fmt: skip


def test_a_steady_trace_changes_a_link_once(tmp_path: Path) -> None:
    """One packet of 12,000 bits each millisecond, for a day."""
    (change,) = traced(tmp_path, "1\n", 86_400.0)
    assert (change.time, change.link.forward.rate) == (0, pytest.approx(12e6))


@pytest.mark.parametrize(
    ("events", "fault"),
    [
        ({"at": "1 s"},
         'events: a mapping is not a list of events; write each like {at: 60 s, between: [paris, tokyo], slow: 20}.'),
        ([{"at": "1 s", "between": ["site1", "hub"]}],
         'events[0]: changes nothing; add "slow: 20", "rate: 5 Mbit/s", "delay: 200 ms" or "cut: true".'),
        ([{"at": "1 s", "between": ["site1", "hbu"], "slow": 2}],
         'events[0].between[1]: "hbu" is not a site of this network; did you mean "hub"? Known: hub, site1, site2.'),
        ([{"at": "1 s", "between": ["site1", "site2"], "slow": 2}],
         'events[0].between: no link joins "site1" and "site2"; name two sites that a link joins.'),
        ([{"at": "1 s", "between": ["site1", "hub"], "rate": "-3 Mbit/s"}],
         'events[0].rate: "-3 Mbit/s" is negative. Write it like "100 Mbit/s".'),
        ([{"at": 3, "between": ["site1", "hub"], "slow": 2}],
         'events[0].at: 3 has no unit, so it is not a duration. Write it like "20 ms".'),
        ([{"every": "5 min", "slow": [100, 2]}],
         'events[0].slow: the range must go from a factor above 0 to a larger one, like "[2, 100]".'),
        ([{"at": "1 s", "slow": 3}],
         'events[0]: names no link; add "between: [paris, tokyo]" or "site: tokyo".'),
        ([{"at": "1 s", "slow": 3, "site": "hob"}],
         'events[0].site: "hob" is not a site of this network; did you mean "hub"? Known: hub, site1, site2.'),
        ([{"bursts": "2 s", "last": "3 s", "loss": "10 %"}],
         "events[0].last: must be less than the time from one burst to the next."),
        ([{"every": "0 s", "slow": 3}], 'events[0].every: "0 s" must be more than 0.'),
        ([{"every": "1 ns", "slow": 3}], 'events[0].every: "1 ns" must be 0.001 or more.'),
        (
            [{"every": "1 s", "slow": 10**400}],
            'events[0].slow: the range must go from a factor above 0 to a larger one, like "[2, 100]".',
        ),
    ],
)  # fmt: skip
def test_what_is_wrong_is_said_with_its_place(events: object, fault: str) -> None:
    with pytest.raises(ValidationError) as refused:
        topology({**STAR, "events": events}, ())
    assert [str(one) for one in faults_of(refused.value, "x.yaml", lambda place: 1)] == [f"x.yaml:1: {fault}"]
