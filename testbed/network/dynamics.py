"""Network events and their expansion into link effects.

Expansion is deterministic given the RNG. Events are stored unexpanded, because a one-hour trace on 40 links yields
about 100,000 changes.
"""

import math
from collections.abc import Callable, Iterator, Sequence
from dataclasses import dataclass, field, replace
from itertools import pairwise, permutations
from typing import TYPE_CHECKING, Any

from testbed.network.default_queues import resize_default_queues
from testbed.network.link_state import Effect, build_timeline
from testbed.network.model import Change, Network
from testbed.network.routes import find_site_paths, find_used_links

if TYPE_CHECKING:  # also imported by guests that only build the network
    import numpy as np

STEPS_PER_DAY = 24
"""Resolution of the diurnal cycle. Each step changes the rate by at most 1/7 of its range."""

_PARAMETER_NAMES = {"lasts": "duration", "last": "duration", "slow": "slowdown", "least": "low", "most": "high"}
"""Parameter names of the expansion functions, by their key in stored run specs."""

RANDOM_KINDS = ("wandering", "bursts")
"""Kinds of event that draw random numbers."""

SitePairs = Sequence[tuple[str, str]]
"""Links as pairs of site names."""
Steps = tuple[tuple[float, float], ...]
"""A piecewise-constant function, as pairs of start time in seconds and value. The last pair only marks the end."""
DIRECTIONS = ("up", "down")
"""Names of the trace series that set the rate of one direction. `up` is from the first site of a link to the second."""


@dataclass(frozen=True)
class Event:
    """An event on a set of links. `kind` is a key of `KINDS` or "trace"; times are in seconds, rates in bit/s."""

    kind: str
    links: tuple[tuple[str, str], ...]
    numbers: dict[str, float]
    """Parameters of `KINDS[kind]`. The field name and the keys are part of the stored format."""
    steps: Steps = ()
    """Trace of the rate in both directions. Rate 0 is an outage."""
    series: dict[str, Steps] = field(default_factory=dict)
    """Further traces: the rates in `DIRECTIONS`, the one-way `delay` and the `loss` probability."""

    @property
    def start(self) -> float:
        """The earliest time at which the event changes a link."""
        return self.numbers.get("at", self.numbers.get("start", 0.0))

    @property
    def cuts_links(self) -> bool:
        """Whether the event takes its links down at some time."""
        if self.kind != "trace":
            return self.numbers.get("loss") == 1 or "flap" in self.numbers
        rates = [self.steps, *(self.series.get(direction, ()) for direction in DIRECTIONS)]
        has_outage = any(rate == 0 for steps in rates for _, rate in steps[:-1])
        return has_outage or any(loss == 1 for _, loss in self.series.get("loss", ())[:-1])


def may_reroute(network: Network, events: Sequence[Event], end: float = math.inf) -> bool:
    """Return whether, before `end`, events cut a link that an SDN controller can route around."""
    if network.forwarding != "sdn":
        return False
    for event in events:
        if not event.cuts_links or event.start >= end:
            continue
        down = set(map(frozenset, event.links))
        intact = tuple(link for link in network.links if frozenset((link.a, link.b)) not in down)
        detours = find_site_paths(replace(network, links=intact))
        ends = {site for link in event.links for site in link}
        for source, target in permutations(ends, 2):
            detour = detours.find(source, target)
            if detour and detour != find_site_paths(network).find(source, target):
                return True
    return False


def expand_events(
    network: Network, events: Sequence[Event], rngs: Sequence[np.random.Generator], horizon: float
) -> tuple[Change, ...]:
    """Expand events into the link changes before `horizon`, using one RNG per event."""
    effects: list[Effect] = []
    scheduled: list[Effect] = []
    for event, rng in zip(events, rngs, strict=True):
        expanded = expand_event(network, event, rng, horizon)
        effects += expanded
        if event.kind == "moment":
            scheduled += [replace(effect, loss=None) for effect in expanded]
    effects += resize_default_queues(network, build_timeline(network, scheduled, horizon))
    return build_timeline(network, effects, horizon)


def expand_event(network: Network, event: Event, rng: np.random.Generator, horizon: float) -> list[Effect]:
    """Expand one event into its effects on links."""
    if event.kind != "trace":
        kwargs = {_PARAMETER_NAMES.get(key, key): value for key, value in event.numbers.items()}
        return KINDS[event.kind](select_links(network, event), rng, horizon, **kwargs)
    effects = []
    for name, steps in {"rate": event.steps, **event.series}.items():
        effects += expand_trace(event.links, steps, horizon, name)
    return effects


def number_streams(events: Sequence[Event]) -> list[int]:
    """Return the index of each event's random stream.

    Random events come first, by start time, so that the draws of one do not depend on events that start later.
    """

    def get_start(index: int) -> float:
        event = events[index]
        return event.numbers.get("start", 0.0) if event.kind in RANDOM_KINDS else math.inf

    order = sorted(range(len(events)), key=get_start)
    return [order.index(index) for index in range(len(events))]


def select_links(network: Network, event: Event) -> tuple[tuple[str, str], ...]:
    """Return the links that an event affects. A moving slowdown avoids those that carry no traffic, if it can."""
    if event.kind != "wandering":
        return event.links
    used = find_used_links(network)
    return tuple(link for link in event.links if frozenset(link) in used) or event.links


def expand_one_off(
    links: SitePairs, rng: np.random.Generator, horizon: float, *, at: float, duration: float = math.inf,
    flap: float | None = None, slowdown: float = 1.0, directed: float = 0.0, **values: float,
) -> list[Effect]:  # fmt: skip
    """Expand a one-off change at time `at`. With `flap`, links toggle between down and up at that interval.

    If `directed` is 1, only the direction from the first site of each link to the second changes.
    """
    end = at + duration
    effects = [Effect(at, end, a, b, slowdown, directed=bool(directed), **values) for a, b in links]
    if flap is not None:
        num_cycles = math.ceil(max(0.0, min(end, horizon) - at) / (2 * flap))
        starts = [at + 2 * flap * cycle for cycle in range(num_cycles)]
        effects += [Effect(start, min(end, start + flap), a, b, loss=1.0) for start in starts for a, b in links]
    return effects


def expand_moving_slowdown(
    links: SitePairs, rng: np.random.Generator, horizon: float, *, start: float, period: float, low: float, high: float
) -> list[Effect]:
    """Expand a slowdown that moves to a different random link every `period` seconds.

    The factor is uniform between `low` and `high`. Consecutive periods use different links where possible.
    """
    effects: list[Effect] = []
    previous = -1
    for step in range(math.ceil(max(0.0, horizon - start) / period)):
        choices = [index for index in range(len(links)) if index != previous] or [previous]
        previous = choices[int(rng.integers(len(choices)))]
        begin, end = (start + i * period for i in (step, step + 1))
        effects.append(Effect(begin, end, *links[previous], float(rng.uniform(low, high))))
    return effects


def expand_loss_bursts(
    links: SitePairs, rng: np.random.Generator, horizon: float, *, every: float, duration: float, loss: float
) -> list[Effect]:
    """Expand bursty packet loss, with an independent continuous-time Gilbert-Elliott channel per link.

    The good and bad states have exponential holding times with means `every - duration` and `duration` seconds. The
    loss probability in the bad state is `loss`. See Gilbert, "Capacity of a Burst-Noise Channel", 1960, and Elliott,
    1963.
    """
    effects: list[Effect] = []
    for a, b in links:
        time = float(rng.exponential(every - duration))
        while time < horizon:
            end = time + float(rng.exponential(duration))
            effects.append(Effect(time, end, a, b, loss=loss))
            time = end + float(rng.exponential(every - duration))
    return effects


def expand_diurnal(
    links: SitePairs, rng: np.random.Generator, horizon: float, *, day: float, slowdown: float
) -> list[Effect]:
    """Expand a diurnal cycle: the rate follows a cosine with period `day`, from `rate` to `rate / slowdown`."""
    effects: list[Effect] = []
    for hour in range(math.ceil(STEPS_PER_DAY * horizon / day)):
        start, end = (day * time / STEPS_PER_DAY for time in (hour, hour + 1))
        load = (1 - math.cos(2 * math.pi * hour / STEPS_PER_DAY)) / 2
        effects += [Effect(start, end, a, b, 1 / (1 - load * (1 - 1 / slowdown))) for a, b in links]
    return effects


def expand_trace(
    links: SitePairs, steps: Sequence[tuple[float, float]], horizon: float, quantity: str = "rate"
) -> list[Effect]:
    """Expand a trace of `quantity`, which is "rate" or a key of `Event.series`, looping until `horizon`.

    A rate of 0 takes the links down in both directions, because TCP needs both. Packets that are already queued drain
    at the previous rate.
    """
    ends = [(b, a) for a, b in links] if quantity == "down" else links
    is_rate, directed = quantity == "rate" or quantity in DIRECTIONS, quantity in DIRECTIONS
    last_rate = next((rate for _, rate in reversed(steps[:-1]) if rate), None)
    effects: list[Effect] = []
    for start, end, value in _loop_steps(steps, horizon):
        last_rate = value or last_rate
        values: dict[str, Any] = {"rate": last_rate} if is_rate else {quantity: value}
        # A rate for one direction takes precedence over a rate for both.
        order = 0.5 if directed else 0.0
        effects += [Effect(start, end, a, b, order=order, directed=directed, **values) for a, b in ends]
        if is_rate and not value:
            effects += [Effect(start, end, a, b, loss=1.0, order=0) for a, b in ends]
    return effects


def _loop_steps(steps: Sequence[tuple[float, float]], horizon: float) -> Iterator[tuple[float, float, float]]:
    """Yield the start, end and value of each interval of a looped trace that starts before `horizon`."""
    if len({value for _, value in steps[:-1]}) == 1:  # avoids endless repetitions of a short constant trace
        yield 0.0, math.inf, steps[0][1]
        return
    offset = 0.0
    while steps:
        for (time, value), (end, _) in pairwise(steps):
            if offset + time >= horizon:
                return
            yield offset + time, offset + end, value
        offset += steps[-1][0]


KINDS: dict[str, Callable[..., list[Effect]]] = {
    "moment": expand_one_off,
    "wandering": expand_moving_slowdown,
    "bursts": expand_loss_bursts,
    "daily": expand_diurnal,
}
"""Expansion functions, by the event kind in stored run specs."""
