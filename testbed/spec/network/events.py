"""The `events` of a network: changes of its links during a run.

    events:
      - {at: 60 s, between: [paris, tokyo], slow: 20, lasts: 30 s}     a twentieth of the rate, for half a minute
      - {at: 90 s, between: [paris, tokyo], delay: 200 ms, loss: 1 %}  from then on, both ways
      - {at: 2 min, site: tokyo, cut: true, lasts: 20 s}               no packet in or out for 20 s
      - {at: 3 min, between: [paris, tokyo], flap: 5 s, lasts: 1 min}  down for 5 s, up for 5 s, and so on
      - {every: 5 min, slow: [2, 100]}                                 one random link at a time, a new one each time
      - {bursts: 60 s, last: 2 s, loss: 20 %}                          bursts of loss, independent for each link
      - {day: 24 h, slow: 3}                                           a third of the rate after half a day
      - {trace: ./lte.csv, site: tokyo}                                rates from a file, repeated; 0 cuts the link

The last four apply to all links, or to those that `between` or `site` selects.
"""

from __future__ import annotations

import sys
from abc import abstractmethod
from collections.abc import Callable
from dataclasses import replace
from typing import Annotated, Any, Self, TypeAlias

from pydantic import Field, PlainValidator, TypeAdapter, ValidationInfo, model_validator

from testbed.network import dynamics
from testbed.network.model import Network
from testbed.spec.importers.bandwidth_trace import Steps, read_trace
from testbed.spec.parsing.diagnostics import Place, refusal, refusals, shown, unknown
from testbed.spec.parsing.paths import read_relative
from testbed.spec.parsing.section import Section
from testbed.spec.parsing.units import Duration, Percent, Rate

SAMPLE = "{at: 60 s, between: [paris, tokyo], slow: 20}"
Spell: TypeAlias = Annotated[Duration, Field(gt=0), Field(ge=1e-3)]
"""seconds; more frequent changes are jitter, and a run would spend all its time on them."""


class Event(Section):
    """A change of links: of one, of all at a site, or of all."""

    between: Annotated[tuple[str, str] | None, Field(strict=False, examples=["[paris, tokyo]"])] = None
    site: Annotated[str | None, Field(examples=["tokyo"])] = None

    def links(self, network: Network) -> tuple[tuple[str, str], ...]:
        """The links that it affects."""
        ends = [(link.a, link.b) for link in network.links]
        if self.between is not None:
            return tuple(pair for pair in ends if set(pair) == set(self.between))
        return tuple(pair for pair in ends if self.site is None or self.site in pair)

    def renamed(self, name: Callable[[str], str]) -> Self:
        """A copy in which `name` has been applied to the sites."""
        between = None if self.between is None else (name(self.between[0]), name(self.between[1]))
        return self.model_copy(update={"between": between, "site": None if self.site is None else name(self.site)})

    @abstractmethod
    def parameters(self) -> tuple[str, dict[str, float]]:
        """The kind, one of `testbed.network.dynamics.KINDS`, and its parameters."""

    def event(self, network: Network) -> dynamics.Event:
        """The event as a run holds it."""
        kind, numbers = self.parameters()
        return dynamics.Event(kind, self.links(network), numbers)

    def findings(self, network: Network) -> list[tuple[Place, str]]:
        """Findings if it names sites or links that the network does not have."""
        sites = [site.name for site in network.sites]
        if self.between is not None and self.site is not None:
            return [(("site",), 'cannot be combined with "between"; keep one of the two.')]
        if self.site is not None and self.site not in sites:
            return [(("site",), unknown(self.site, "a site of this network", sites))]
        if self.between is not None and (strangers := [end for end in self.between if end not in sites]):
            place = self.between.index(strangers[0])
            return [(("between", place), unknown(strangers[0], "a site of this network", sites))]
        if self.links(network):
            return []
        if self.between is None:
            return [((), "affects no link of this network; remove it.")]
        a, b = self.between
        return [(("between",), f'no link joins "{a}" and "{b}"; name two sites that a link joins.')]


class Moment(Event):
    """A change of links at a given time, in both directions. Omitted properties stay as they are."""

    at: Annotated[Duration, Field(examples=["60 s"])]
    lasts: Annotated[Duration | None, Field(gt=0, examples=["30 s"])] = None
    """After this the links are as before; permanent if omitted."""
    slow: Annotated[float, Field(gt=0, examples=["20"])] = 1.0
    """The rate is divided by this."""
    rate: Annotated[Rate | None, Field(examples=["5 Mbit/s"])] = None
    delay: Annotated[Duration | None, Field(examples=["200 ms"])] = None
    """One-way."""
    loss: Annotated[Percent | None, Field(examples=["1 %"])] = None
    cut: Annotated[bool, Field(examples=["true"])] = False
    """No packet gets through."""
    flap: Annotated[Spell | None, Field(examples=["5 s"])] = None
    """The link is down for this long, then up for this long, and so on."""

    @model_validator(mode="after")
    def _says_what_changes(self) -> Self:
        if self.between is None and self.site is None:
            raise refusal('names no link; add "between: [paris, tokyo]" or "site: tokyo".')
        if not self.model_fields_set & {"slow", "rate", "delay", "loss", "cut", "flap"}:
            raise refusal('changes nothing; add "slow: 20", "rate: 5 Mbit/s", "delay: 200 ms" or "cut: true".')
        return self

    def parameters(self) -> tuple[str, dict[str, float]]:
        names = ("at", "lasts", "slow", "rate", "delay", "loss", "flap")
        numbers = {name: value for name in names if (value := getattr(self, name)) is not None}
        return "moment", {**numbers, "loss": 1.0} if self.cut else numbers


def _range(value: Any) -> tuple[float, float]:
    """The smallest and the largest factor; a single one is both."""
    ends = value if isinstance(value, list) else [value, value]
    if len(ends) != 2 or any(isinstance(end, bool) or not isinstance(end, (int, float)) for end in ends):
        raise ValueError(f'{shown(value)} is neither a factor nor a range; write it like "[2, 100]".')
    if not 0 < ends[0] <= ends[1] <= sys.float_info.max:
        raise ValueError('the range must go from a factor above 0 to a larger one, like "[2, 100]".')
    return float(ends[0]), float(ends[1])


class Wandering(Event):
    """One random link at a time is slow; the seed determines which, and by how much."""

    every: Annotated[Spell, Field(examples=["5 min"])]
    slow: Annotated[tuple[float, float], PlainValidator(_range), Field(examples=["[2, 100]"])]
    after: Annotated[Duration, Field(examples=["60 s"])] = 0.0
    """seconds until the first link is slow."""

    def parameters(self) -> tuple[str, dict[str, float]]:
        least, most = self.slow
        return "wandering", {"start": self.after, "period": self.every, "least": least, "most": most}


class Bursts(Event):
    """Packet losses in bursts, independent for each link."""

    bursts: Annotated[Spell, Field(examples=["60 s"])]
    """mean time from one burst to the next."""
    last: Annotated[Spell, Field(examples=["2 s"])]
    """mean duration of a burst."""
    loss: Annotated[Percent, Field(gt=0, examples=["20 %"])]
    """share of the packets that a burst drops."""

    @model_validator(mode="after")
    def _ends_before_the_next(self) -> Self:
        if self.last >= self.bursts:
            raise refusal("must be less than the time from one burst to the next.", "last")
        return self

    def parameters(self) -> tuple[str, dict[str, float]]:
        return "bursts", {"every": self.bursts, "last": self.last, "loss": self.loss}


def _steps(value: Any, info: ValidationInfo) -> Steps:
    """The trace in a file; its path is relative to the folder of the network's file."""
    return read_relative(value, info.context, read_trace, 'its path, like "./lte.csv",')


class Daily(Event):
    """A daily cycle of rates, lowest half a day after the start."""

    day: Annotated[Spell, Field(examples=["24 h"])]
    slow: Annotated[float, Field(ge=1, examples=["3"])]
    """The rate is divided by this at its lowest."""

    def parameters(self) -> tuple[str, dict[str, float]]:
        return "daily", {"day": self.day, "slow": self.slow}


class Trace(Event):
    """Rates over time, from a file that `testbed.spec.importers.bandwidth_trace` can read. The trace repeats when it ends."""

    trace: Annotated[Steps, PlainValidator(_steps), Field(examples=["./lte.csv"])]

    def parameters(self) -> tuple[str, dict[str, float]]:
        return "trace", {}

    def event(self, network: Network) -> dynamics.Event:
        return replace(super().event(network), steps=self.trace)


KINDS: dict[str, type[Event]] = {"every": Wandering, "bursts": Bursts, "day": Daily, "trace": Trace}
"""Event classes by the key that marks them; an event without any of these keys is a `Moment`."""


def _event(value: Any, info: ValidationInfo) -> Event:
    kind = next((kind for key, kind in KINDS.items() if key in value), Moment)
    return kind.model_validate(value, context=info.context)


def _events(value: Any, info: ValidationInfo) -> tuple[Event, ...]:
    if not isinstance(value, list):
        raise ValueError(f"{shown(value)} is not a list of events; write each like {SAMPLE}.")
    if invalid := [(i, entry) for i, entry in enumerate(value) if not isinstance(entry, dict)]:
        raise refusals(((i,), f"{shown(entry)} is not an event; write it like {SAMPLE}.") for i, entry in invalid)
    return tuple(
        TypeAdapter(list[Annotated[Event, PlainValidator(_event)]]).validate_python(value, context=info.context)
    )


Events: TypeAlias = Annotated[tuple[Event, ...], PlainValidator(_events), Field(examples=[f"[{SAMPLE}]"])]
"""In the order of the file."""


def validate_events(events: Events, network: Network) -> None:
    """Raise a ValidationError below `events` for each that names a link or site which does not exist."""
    findings = [(("events", i, *place), what) for i, one in enumerate(events) for place, what in one.findings(network)]
    if findings:
        raise refusals(findings)
