"""The names of network events, and the selection of those that took effect."""

from collections.abc import Collection, Sequence
from dataclasses import replace

from testbed.listing import join_names
from testbed.network.dynamics import DIRECTIONS, Event
from testbed.network.traffic import Traffic

MAX_EVENTS = 3
"""Maximum number of events described in a caption; the rest are only counted."""
LOSS = "loss"
"""Name of the packet loss setting, in network files and in lists of settings that the simulator ignores."""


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
    if len(event.links) == 1 and "directed" in event.numbers:
        return f"the link from {' to '.join(event.links[0])}"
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
    names = {"rate": "bandwidth", "delay": "delay", "loss": "loss", "jitter": "jitter"}
    nouns = [noun for key, noun in names.items() if key in params]
    return f"change of {join_names(nouns or ['bandwidth'])} on"


def format_factors(low: float, high: float) -> str:
    """Format a factor or a range of factors, such as "2-100x"."""
    return f"{low:g}x" if low == high else f"{low:g}\N{EN DASH}{high:g}x"
