"""Descriptions of network events for captions."""

from __future__ import annotations

from collections.abc import Collection, Sequence
from dataclasses import replace

from testbed.listing import join_names
from testbed.network.dynamics import DIRECTIONS, Event
from testbed.network.traffic import Traffic

MAX_EVENTS = 3
"""Maximum number of events described in a caption; the rest are only counted."""
LOSS = "loss"
"""Name of the packet loss setting, in network files and in lists of settings that the simulator ignores."""


def describe_events(events: Sequence[Event], traffic: Sequence[Traffic] = (), ignored: Collection[str] = ()) -> str:
    """Describe events, such as "every 300 s another link 2-100x slower; cross traffic".

    Packet loss is omitted if it is among the `ignored` settings.
    """
    events = select_events(events, ignored)
    parts = [_describe_event(event) for event in events[:MAX_EVENTS]]
    if num_omitted := len(events[MAX_EVENTS:]):
        parts.append(f"{num_omitted} more event{'s' if num_omitted > 1 else ''}")
    return "; ".join([*parts, *(["cross traffic"] if traffic else [])])


def select_events(events: Sequence[Event], ignored: Collection[str]) -> list[Event]:
    """Return the events as they took effect, given the settings that the simulator `ignored`."""
    if LOSS in ignored:
        return [event for event in map(_strip_loss, events) if event]
    return list(events)


def list_traced(event: Event) -> list[str]:
    """Name the settings of a link that follow a trace."""
    names = [name for name in event.series if name not in DIRECTIONS]
    if event.steps or event.series.keys() & DIRECTIONS or not names:
        names.insert(0, "bandwidth")
    return names


def _strip_loss(event: Event) -> Event | None:
    """Remove random packet loss from an event, keeping link failures. Return None if nothing remains."""
    if event.kind == "bursts":
        return None
    if event.kind == "trace" and all(loss < 1 for _, loss in event.series.get("loss", ())):
        series = {name: steps for name, steps in event.series.items() if name != "loss"}
        return replace(event, series=series) if series or event.steps else None
    if event.kind != "moment" or event.numbers.get("loss", 1) == 1:
        return event
    params = {name: value for name, value in event.numbers.items() if name != "loss"}
    return replace(event, numbers=params) if params.keys() - {"at", "lasts"} else None


def _describe_event(event: Event) -> str:
    params = event.numbers
    links = name_links(event)
    if event.kind == "wandering":
        return f"every {params['period']:g} s another link {format_factors(params['least'], params['most'])} slower"
    if event.kind == "bursts":
        return f"bursts of {100 * params['loss']:g}% loss on {links}"
    if event.kind == "daily":
        return f"bandwidth down to 1/{params['slow']:g} once a day on {links}"
    if event.kind == "trace":
        return f"{join_names(list_traced(event))} from a trace on {links}"
    duration = f" for {params['lasts']:g} s" if "lasts" in params else ""
    return f"from {params['at']:g} s {links} {_describe_change(params)}{duration}"


def name_event(event: Event) -> str:
    """Name an event, such as "the cut of paris-tokyo at 60 s"."""
    links = name_links(event)
    if len(event.links) == 1:
        links = "\N{EN DASH}".join(event.links[0])
    elif common := set(event.links[0]).intersection(*event.links):
        links += f" to {common.pop()}"
    if event.kind == "moment":
        return f"the {_name_change(event.numbers)} {links} at {event.start:g} s"
    if event.kind == "wandering":
        return f"the recurring slowdown of {links}"
    noun = {"bursts": "bursts of loss", "daily": "daily slowdown", "trace": "trace"}[event.kind]
    return f"the {noun} on {links}"


def name_flow(flow: Traffic) -> str:
    """Name a flow of cross traffic."""
    return f"the cross traffic from {flow.source} to {flow.target}"


def name_links(event: Event) -> str:
    """Name the only link of an event, or count its links."""
    if len(event.links) == 1:
        return f"the link between {' and '.join(event.links[0])}"
    return f"{len(event.links)} links"


def _name_change(params: dict[str, float]) -> str:
    if params.get("loss") == 1:
        return "cut of"
    if "flap" in params:
        return "flapping of"
    if params.get("slow", 1) > 1:
        return "slowdown of"
    nouns = [noun for key, noun in (("rate", "bandwidth"), ("delay", "delay"), ("loss", "loss")) if key in params]
    return f"change of {join_names(nouns or ['bandwidth'])} on"


def format_factors(low: float, high: float) -> str:
    """Format a factor or a range of factors, such as "2-100x"."""
    return f"{low:g}x" if low == high else f"{low:g}\N{EN DASH}{high:g}x"


def _describe_change(params: dict[str, float]) -> str:
    """Describe the effect of a one-off event on its links."""
    if params.get("loss") == 1:
        return "cut"
    if "flap" in params:
        return "flapping"
    parts = [f"{params['slow']:g}x slower"] if params.get("slow", 1) != 1 else []
    parts += [f"at {params['rate'] / 1e6:g} Mbit/s"] if "rate" in params else []
    impairments = [f"{1e3 * params['delay']:g} ms"] if "delay" in params else []
    impairments += [f"{100 * params['loss']:g}% loss"] if "loss" in params else []
    parts += [f"with {' and '.join(impairments)}"] if impairments else []
    return " ".join(parts) or "restored"
