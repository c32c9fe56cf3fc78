"""Network events, stored as a kind and a few numbers, and the effects on links that they expand to.

Pure functions of a random stream. Events are stored unexpanded because of their size: an hour's trace on forty links is
a hundred thousand changes.
"""

from __future__ import annotations

import math
from collections.abc import Callable, Sequence
from dataclasses import dataclass
from itertools import pairwise
from typing import TYPE_CHECKING, TypeAlias

from testbed.network.link_state import Effect, timeline
from testbed.network.model import Change, Network

if TYPE_CHECKING:  # also imported by guests that only build the network
    import numpy as np

HOURS = 24
"""steps per day, so that the rate never changes by more than a seventh of its range at once."""

Ends: TypeAlias = Sequence[tuple[str, str]]
"""Links, each given by its two sites."""


@dataclass(frozen=True)
class Event:
    """An event on some links: one of `KINDS`, or a trace. Times are in seconds, rates in bit/s."""

    kind: str
    links: tuple[tuple[str, str], ...]
    numbers: dict[str, float]
    """Keyword arguments of the function for that kind."""
    steps: tuple[tuple[float, float], ...] = ()
    """Of a trace: seconds, and the rate from then on, 0 in an outage. The last one only marks the end."""


def changes(
    network: Network, events: Sequence[Event], streams: Sequence[np.random.Generator], horizon: float
) -> tuple[Change, ...]:
    """Return all changes of links before the horizon. Each event draws from its own random stream."""
    effects: list[Effect] = []
    for event, rng in zip(events, streams, strict=True):
        if event.kind == "trace":
            effects += trace(event.links, event.steps, horizon)
        else:
            effects += KINDS[event.kind](event.links, rng, horizon, **event.numbers)
    return timeline(network, effects, horizon)


def moment(
    links: Ends, rng: np.random.Generator, horizon: float, *, at: float, lasts: float = math.inf,
    flap: float | None = None, **values: float,
) -> list[Effect]:  # fmt: skip
    """Change links from `at` on. With `flap`, they are alternately down and up for that many seconds each."""
    end = at + lasts
    effects = [Effect(at, end, a, b, **values) for a, b in links]
    if flap is not None:
        times = range(math.ceil(max(0.0, min(end, horizon) - at) / (2 * flap)))
        begins = [at + 2 * flap * time for time in times]
        effects += [Effect(begin, min(end, begin + flap), a, b, loss=1.0) for begin in begins for a, b in links]
    return effects


def wandering(
    links: Ends, rng: np.random.Generator, horizon: float, *, start: float, period: float, least: float, most: float
) -> list[Effect]:
    """Slow down one link at a time, another one each `period`, by a factor drawn uniformly from `least` to `most`.

    The same link is chosen twice in a row only if there is no other.
    """
    effects: list[Effect] = []
    previous = -1
    for number in range(math.ceil(max(0.0, horizon - start) / period)):
        choices = [index for index in range(len(links)) if index != previous] or [previous]
        previous = choices[int(rng.integers(len(choices)))]
        begin, end = (start + turn * period for turn in (number, number + 1))
        effects.append(Effect(begin, end, *links[previous], slow=float(rng.uniform(least, most))))
    return effects


def bursts(
    links: Ends, rng: np.random.Generator, horizon: float, *, every: float, last: float, loss: float
) -> list[Effect]:
    """Lose packets in bursts: a Gilbert-Elliott channel in continuous time, independently for each link.

    The durations of the good and the bad state are exponential, with means of `every` - `last` and `last` seconds. In
    the bad one, packets are lost with probability `loss`. Gilbert, "Capacity of a Burst-Noise Channel", 1960; Elliott,
    1963.
    """
    effects: list[Effect] = []
    for a, b in links:
        time = float(rng.exponential(every - last))
        while time < horizon:
            end = time + float(rng.exponential(last))
            effects.append(Effect(time, end, a, b, loss=loss))
            time = end + float(rng.exponential(every - last))
    return effects


def daily(links: Ends, rng: np.random.Generator, horizon: float, *, day: float, slow: float) -> list[Effect]:
    """Vary rates as a cosine: full at the start and after every `day`, divided by `slow` half-way between."""
    effects: list[Effect] = []
    for hour in range(math.ceil(HOURS * horizon / day)):
        begin, end = (day * time / HOURS for time in (hour, hour + 1))
        busy = (1 - math.cos(2 * math.pi * hour / HOURS)) / 2
        effects += [Effect(begin, end, a, b, slow=1 / (1 - busy * (1 - 1 / slow))) for a, b in links]
    return effects


def trace(links: Ends, steps: Sequence[tuple[float, float]], horizon: float) -> list[Effect]:
    """Replay rates from a file, repeated from the start when it ends. At a rate of 0, links are down.

    Packets that are queued when a link goes down still leave, at the previous rate.
    """
    rates = [rate for _, rate in steps[:-1]]
    if len(set(rates)) == 1:  # avoids endless repetitions of a short constant trace
        return [Effect(0.0, math.inf, a, b, rate=rates[0], order=0) for a, b in links]
    last = next(rate for rate in reversed(rates) if rate)
    effects: list[Effect] = []
    begin = 0.0
    while begin < horizon:
        for (time, rate), (end, _) in pairwise(steps):
            last = rate or last
            loss = None if rate else 1.0
            effects += [Effect(begin + time, begin + end, a, b, rate=last, loss=loss, order=0) for a, b in links]
        begin += steps[-1][0]
    return effects


KINDS: dict[str, Callable[..., list[Effect]]] = {
    "moment": moment, "wandering": wandering, "bursts": bursts, "daily": daily,
}  # fmt: skip
