"""Sections for links and LANs: rate, delay, loss, jitter and queue of each direction."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Annotated, Any, Literal, Self

from pydantic import Field, PlainValidator, model_validator

from testbed.network.model import SMALLEST_QUEUE, Channel
from testbed.spec.parsing.diagnostics import Place, refusal, refusals
from testbed.spec.parsing.section import Section
from testbed.spec.parsing.units import DURATION, RATE, SIZE, Duration, Percent, Rate, format_quantity, parse

FULL_FRAME = 1514
"""bytes; a queue that cannot hold a full frame drops every one."""
_SAMPLES = {
    "rate": f'"rate: {RATE.example}"',
    "delay": f'"delay: {DURATION.example}" (one-way) or "rtt: 40 ms"',
}


def _queue(text: Any) -> int | float:
    """Bytes as an integer, or the seconds that a full queue takes to drain, as a float."""
    try:
        return parse(text, DURATION)
    except ValueError as error:
        if "negative" in str(error):
            raise
    return int(parse(text, SIZE))


class ChannelSection(Section):
    """One direction of a link. An omitted key keeps the value of the section that this one overrides."""

    rate: Annotated[Rate | None, Field(examples=["100 Mbit/s"])] = None
    delay: Annotated[Duration | None, Field(examples=["20 ms"])] = None
    """One-way."""
    loss: Annotated[Percent, Field(examples=["0.1 %"])] = 0.0
    jitter: Annotated[Duration, Field(examples=["1 ms"])] = 0.0
    queue: Annotated[int | float | None, PlainValidator(_queue), Field(examples=["64 kB"])] = None
    discipline: Annotated[Literal["fifo", "red", "fq_codel"], Field(examples=["fifo"])] = "fifo"

    def values(self) -> dict[str, float | str]:
        """The keys given in the file, as arguments of a Channel."""
        given = self.model_fields_set & Channel.__dataclass_fields__.keys()
        return {key: getattr(self, key) for key in sorted(given)}

    def channel(self) -> Channel:
        """The direction on its own; a ValidationError names the keys that do not fit together."""
        return checked_channel(self.values())


class LanSection(ChannelSection):
    """Each direction between a host and its site's router."""

    @model_validator(mode="after")
    def _fits_together(self) -> Self:
        self.channel()
        return self


def checked_channel(values: Mapping[str, float | str], *place: str) -> Channel:
    """A Channel whose values fit together; a ValidationError names the faulty keys, below `place`."""
    rate, queue = values.get("rate"), values.get("queue")
    if isinstance(rate, float) and isinstance(queue, float):
        values = {**values, "queue": max(SMALLEST_QUEUE, round(rate * queue / 8))}
    channel = Channel(**values)  # type: ignore[arg-type]
    findings: list[tuple[Place, str]] = []
    if channel.jitter and not channel.delay:
        size = format_quantity(channel.jitter, DURATION)
        findings.append(((*place, "jitter"), f'{size} of jitter needs a delay to vary; add "delay: 20 ms".'))
    if channel.queue is not None and channel.rate is None:
        findings.append(((*place, "queue"), 'a queue needs a rate at which it drains; add "rate: 100 Mbit/s".'))
    if channel.queue is not None and channel.queue < FULL_FRAME:
        size = format_quantity(channel.queue, SIZE)
        findings.append(((*place, "queue"), f"{size} cannot hold a full frame; write {FULL_FRAME} B or more."))
    if findings:
        raise refusals(findings)
    return channel


class TwoWay(ChannelSection):
    """A link: values for both directions, and subclass keys that override one of them."""

    rtt: Annotated[Duration | None, Field(examples=["40 ms"])] = None
    """Round-trip time, instead of `delay`: half of it each way."""

    def pair(self, first: str, second: str) -> tuple[Channel, Channel]:
        """Both directions; `first` and `second` are the keys that override them."""
        both = self.values()
        if self.rtt is not None:
            if "delay" in both:
                raise refusal('cannot be combined with "delay" (one-way); keep one of the two.', "rtt")
            both["delay"] = self.rtt / 2
        return self._direction(both, first), self._direction(both, second)

    def _direction(self, both: dict[str, float | str], key: str) -> Channel:
        own: ChannelSection | None = getattr(self, key)
        override = own.values() if own else {}
        if self.rtt is not None and "delay" in override:
            message = 'cannot be combined with "rtt"; give each direction its own delay and remove "rtt".'
            raise refusal(message, key, "delay")
        values = both | override
        missing = [name for name in ("rate", "delay") if name not in values]
        if missing:
            place = (key,) if own else ()
            raise refusals(((*place, name), f"is missing; write it like {_SAMPLES[name]}.") for name in missing)
        faulty = (key,) if own and {"jitter", "queue"} & override.keys() else ()
        return checked_channel(values, *faulty)


class UpDownLink(TwoWay):
    """A link of a preset: `up` leads towards the server."""

    up: ChannelSection | None = None
    down: ChannelSection | None = None

    @model_validator(mode="after")
    def _fits_together(self) -> Self:
        self.directions()
        return self

    def directions(self) -> tuple[Channel, Channel]:
        """The channels up and down."""
        return self.pair("up", "down")


class JoiningLink(TwoWay):
    """A link between two named sites: `forward` leads from the first to the second."""

    between: Annotated[tuple[str, str], Field(strict=False, examples=["[paris, tokyo]"])]
    forward: ChannelSection | None = None
    backward: ChannelSection | None = None

    @model_validator(mode="after")
    def _fits_together(self) -> Self:
        self.directions()
        return self

    def directions(self) -> tuple[Channel, Channel]:
        """The channels forward and backward."""
        return self.pair("forward", "backward")
