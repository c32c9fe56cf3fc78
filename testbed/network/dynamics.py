"""Network events and their expansion into link effects.

Expansion is deterministic given the RNG. Events are stored unexpanded, because a one-hour trace on 40 links yields
about 100,000 changes.
"""

from __future__ import annotations

import math
from collections.abc import Callable, Sequence
from dataclasses import dataclass
from itertools import pairwise
from typing import TYPE_CHECKING, TypeAlias

from testbed.network.link_state import Effect, build_timeline
from testbed.network.model import Change, Network

if TYPE_CHECKING:  # also imported by guests that only build the network
    import numpy as np

STEPS_PER_DAY = 24
"""Resolution of the diurnal cycle. Each step changes the rate by at most 1/7 of its range."""

_PARAMETER_NAMES = {"lasts": "duration", "last": "duration", "slow": "slowdown", "least": "low", "most": "high"}
"""Parameter names of the expansion functions, by their key in stored run specs."""

SitePairs: TypeAlias = Sequence[tuple[str, str]]
"""Links as pairs of site names."""


@dataclass(frozen=True)
class Event:
    """An event on a set of links. `kind` is a key of `KINDS` or "trace"; times are in seconds, rates in bit/s."""

    kind: str
    links: tuple[tuple[str, str], ...]
    numbers: dict[str, float]
    """Parameters of `KINDS[kind]`. The field name and the keys are part of the stored format."""
    steps: tuple[tuple[float, float], ...] = ()
    """Trace samples as (time, rate). Rate 0 is an outage, and the last sample only marks the end."""


def expand_events(
    network: Network, events: Sequence[Event], rngs: Sequence[np.random.Generator], horizon: float
) -> tuple[Change, ...]:
    """Expand events into the link changes before `horizon`, using one RNG per event."""
    effects: list[Effect] = []
    for event, rng in zip(events, rngs, strict=True):
        if event.kind == "trace":
            effects += expand_trace(event.links, event.steps, horizon)
        else:
            kwargs = {_PARAMETER_NAMES.get(key, key): value for key, value in event.numbers.items()}
            effects += KINDS[event.kind](event.links, rng, horizon, **kwargs)
    return build_timeline(network, effects, horizon)


def expand_one_off(
    links: SitePairs, rng: np.random.Generator, horizon: float, *, at: float, duration: float = math.inf,
    flap: float | None = None, slowdown: float = 1.0, **values: float,
) -> list[Effect]:  # fmt: skip
    """Expand a one-off change at time `at`. With `flap`, links toggle between down and up at that interval."""
    end = at + duration
    effects = [Effect(at, end, a, b, slowdown, **values) for a, b in links]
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


def expand_trace(links: SitePairs, steps: Sequence[tuple[float, float]], horizon: float) -> list[Effect]:
    """Expand a bandwidth trace, looping until `horizon`.

    A rate of 0 takes the links down. Packets that are already queued drain at the previous rate.
    """
    rates = [rate for _, rate in steps[:-1]]
    if len(set(rates)) == 1:  # avoids endless repetitions of a short constant trace
        return [Effect(0.0, math.inf, a, b, rate=rates[0], order=0) for a, b in links]
    last_rate = next(rate for rate in reversed(rates) if rate)
    effects: list[Effect] = []
    offset = 0.0
    while offset < horizon:
        for (time, rate), (end, _) in pairwise(steps):
            last_rate = rate or last_rate
            loss = None if rate else 1.0
            effects += [Effect(offset + time, offset + end, a, b, rate=last_rate, loss=loss, order=0) for a, b in links]
        offset += steps[-1][0]
    return effects


KINDS: dict[str, Callable[..., list[Effect]]] = {
    "moment": expand_one_off,
    "wandering": expand_moving_slowdown,
    "bursts": expand_loss_bursts,
    "daily": expand_diurnal,
}
"""Expansion functions, by the event kind in stored run specs."""
