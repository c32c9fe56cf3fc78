"""Conversion of a script's later changes of a link to events."""

import math
from collections.abc import Collection, Iterator

from testbed.network import dynamics
from testbed.network.model import Channel, Link
from testbed.spec.importers.mininet.history import History, Moment
from testbed.spec.network.events import Event, TimedEvent, Trace
from testbed.spec.parsing.units import DURATION, RATE, format_quantity

QUANTITIES = ("rate", "delay", "loss", "jitter")
CUT = "cut"
EXAMPLE_INTERVAL = 60.0
"""Seconds between the changes in a suggested entry, if their times are unknown."""
MAX_SUGGESTED = 4


def list_quantities(event: Event) -> set[str]:
    """Return what an event of the user's sets, among `QUANTITIES` and `CUT`. Random and daily events only add to it."""
    if isinstance(event, Trace):
        names = {"rate" if name in dynamics.DIRECTIONS else name for name in event.trace.series}
        return names | {"rate"} if event.trace.steps else names
    if not isinstance(event, TimedEvent):
        return set()
    _, numbers = event.get_parameters()
    names = set(_select_quantities(numbers))
    if event.slowdown != 1:
        names.add("rate")
    if event.flap:
        names.add(CUT)
    return names


def _select_quantities(values: dict[str, float]) -> Iterator[str]:
    for name in QUANTITIES:
        if name in values:
            yield CUT if name == "loss" and values[name] == 1 else name


def select_changes(history: History[Link]) -> History[Link]:
    """Return the states that differ from the previous one in `QUANTITIES`."""
    selected = history[:1]
    for state in history[1:]:
        previous = selected[-1].value
        link = state.value
        pairs = ((previous.forward, link.forward), (previous.backward, link.backward))
        if any(_find_differences(old, new) for old, new in pairs):
            selected.append(state)
    return selected


def convert_history(history: History[Link], replaced: Collection[str] = ()) -> Iterator[dynamics.Event]:
    """Yield the events for the changes whose times are known, except for the `replaced` quantities.

    Each event lasts until the next change. Permanent ones would pile up, and a script may replay a long trace.
    """
    initial = history[0].value
    known = [state for state in history[1:] if state.moment.time < math.inf]
    ends = [state.moment.time for state in known[1:]]
    for index, (moment, link, _) in enumerate(known):
        numbers = {"at": moment.time, "slow": 1.0}
        if index < len(ends):
            numbers["lasts"] = ends[index] - moment.time
        forward = _find_differences(initial.forward, link.forward, replaced)
        backward = _find_differences(initial.backward, link.backward, replaced)
        if forward and forward == backward:
            yield dynamics.Event("moment", ((link.a, link.b),), numbers | forward)
            continue
        for pair, values in (((link.a, link.b), forward), ((link.b, link.a), backward)):
            if values:
                yield dynamics.Event("moment", (pair,), numbers | values | {"directed": 1.0})


def _find_differences(old: Channel, new: Channel, replaced: Collection[str] = ()) -> dict[str, float]:
    values = {name: getattr(new, name) for name in QUANTITIES if getattr(new, name) != getattr(old, name)}
    kinds = _select_quantities(values)
    return {name: value for (name, value), kind in zip(values.items(), kinds, strict=True) if kind not in replaced}


def suggest_events(history: History[Link]) -> str:
    """Return `events` for all changes of a link in YAML, with examples in place of the unknown times."""
    timed = history[:1]
    for state in history[1:]:
        if state.moment.time == math.inf:
            state = state._replace(moment=Moment(max(0.0, timed[-1].moment.time) + EXAMPLE_INTERVAL))
        timed.append(state)
    entries = list(dict.fromkeys(map(_format_event, convert_history(timed))))
    if len(entries) > MAX_SUGGESTED:
        entries[MAX_SUGGESTED:] = ["..."]
    return f"events: [{', '.join(entries)}]"


def _format_event(event: dynamics.Event) -> str:
    numbers = event.numbers
    keys = [f"at: {numbers['at']:g} s", f"between: [{', '.join(event.links[0])}]"]
    if "rate" in numbers:
        keys.append(f"bandwidth: {format_quantity(numbers['rate'], RATE)}")
    if "delay" in numbers:
        keys.append(f"delay: {format_quantity(numbers['delay'], DURATION)}")
    if "loss" in numbers:
        keys.append("cut: true" if numbers["loss"] == 1 else f"loss: {100 * numbers['loss']:g}%")
    if "lasts" in numbers:
        keys.append(f"duration: {numbers['lasts']:g} s")
    return f"{{{', '.join(keys)}}}"
