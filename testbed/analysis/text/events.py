"""Network events during a run in words, for captions."""

from __future__ import annotations

from collections.abc import Collection, Sequence
from dataclasses import replace

from testbed.network.dynamics import Event
from testbed.network.traffic import Traffic

MOST = 3
"""events that a caption names; the rest are counted."""
LOSS = "loss"
"""the key in a network file, and the name in lists of settings that a model leaves out."""


def events_in_words(
    events: Sequence[Event], traffic: Sequence[Traffic] = (), left_out: Collection[str] = ()
) -> str:  # fmt: skip
    """For example "every 300 s another link 2-100x slower; cross traffic"; empty where nothing happens.

    Losses that a model has `left_out` did not happen.
    """
    if LOSS in left_out:
        events = [event for event in map(_without_loss, events) if event]
    parts = [_in_words(event) for event in events[:MOST]]
    if more := len(events[MOST:]):
        parts.append(f"{more} more event{'s' if more > 1 else ''}")
    return "; ".join([*parts, *(["cross traffic"] if traffic else [])])


def _without_loss(event: Event) -> Event | None:
    """Return what remains of an event without random loss. A cut link stays cut; None if nothing remains."""
    if event.kind == "bursts":
        return None
    if event.kind != "moment" or event.numbers.get("loss", 1) == 1:
        return event
    numbers = {name: value for name, value in event.numbers.items() if name != "loss"}
    return replace(event, numbers=numbers) if numbers.keys() - {"at", "lasts"} else None


def _in_words(event: Event) -> str:
    numbers = event.numbers
    where = " to ".join(event.links[0]) if len(event.links) == 1 else f"{len(event.links)} links"
    if event.kind == "wandering":
        return f"every {numbers['period']:g} s another link {_factors(numbers['least'], numbers['most'])} slower"
    if event.kind == "bursts":
        return f"bursts of {100 * numbers['loss']:g} % loss on {where}"
    if event.kind == "daily":
        return f"rates down to 1/{numbers['slow']:g} once a day on {where}"
    if event.kind == "trace":
        return f"rates from a trace on {where}"
    return f"from {numbers['at']:g} s {where} {_change(numbers)}{_until(numbers)}"


def _factors(least: float, most: float) -> str:
    return f"{least:g}x" if least == most else f"{least:g}\N{EN DASH}{most:g}x"


def _change(numbers: dict[str, float]) -> str:
    """What the event changes from then on."""
    if numbers.get("loss") == 1:
        return "cut"
    if "flap" in numbers:
        return "flapping"
    parts = [f"{numbers['slow']:g}x slower"] if numbers.get("slow", 1) != 1 else []
    parts += [f"at {numbers['rate'] / 1e6:g} Mbit/s"] if "rate" in numbers else []
    others = [f"{1e3 * numbers['delay']:g} ms"] if "delay" in numbers else []
    others += [f"{100 * numbers['loss']:g} % loss"] if "loss" in numbers else []
    parts += [f"with {' and '.join(others)}"] if others else []
    return " ".join(parts) or "as before"


def _until(numbers: dict[str, float]) -> str:
    return f" for {numbers['lasts']:g} s" if "lasts" in numbers else ""
