"""The `traffic` of a network: other senders that share its links.

traffic:
- {between: [w1, w5], rate: 10 Mbit/s}                          steady, from the first host to the second
- {between: [w2, w5], rate: 20 Mbit/s, on: 5 s, off: 20 s}      on and off, both exponential with these means
- {between: [w3, w5], rate: 5 Mbit/s, size: 1 MB}               transfers at random, their sizes heavy-tailed
"""

from __future__ import annotations

import math
from typing import Annotated, Any, Self, TypeAlias

from pydantic import Field, PlainValidator, TypeAdapter, model_validator

from testbed.network.model import Network
from testbed.network.traffic import Traffic
from testbed.spec.parsing.diagnostics import Place, refusal, refusals, shown, unknown
from testbed.spec.parsing.section import Section
from testbed.spec.parsing.units import Duration, Rate, Size

SAMPLE = "{between: [w1, w5], rate: 10 Mbit/s}"


class TrafficSection(Section):
    """TCP traffic from the first host to the second."""

    between: Annotated[tuple[str, str], Field(strict=False, examples=["[w1, w5]"])]
    rate: Annotated[Rate, Field(examples=["10 Mbit/s"])]
    """of payload, while it sends; with a `size`, the average over time."""
    on: Annotated[Duration | None, Field(gt=0, examples=["5 s"])] = None
    off: Annotated[Duration | None, Field(gt=0, examples=["20 s"])] = None
    size: Annotated[Size | None, Field(gt=0, examples=["1 MB"])] = None
    """mean bytes of a transfer."""

    @model_validator(mode="after")
    def _is_of_one_kind(self) -> Self:
        if (self.on is None) != (self.off is None):
            key = "off" if self.off is None else "on"
            raise refusal('is missing; a sender that pauses needs both, like "on: 5 s, off: 20 s".', key)
        if self.size is not None and self.on is not None:
            raise refusal(
                'cannot be combined with "on", as transfers with a size start at random; keep one of the two.', "size"
            )
        return self

    def traffic(self) -> Traffic:
        """The sender as a run holds it."""
        return Traffic(*self.between, self.rate, self.on or math.inf, self.off or 0.0, self.size)


def _sections(value: Any) -> tuple[TrafficSection, ...]:
    if not isinstance(value, list):
        raise ValueError(f"{shown(value)} is not a list of senders; write each like {SAMPLE}.")
    return tuple(TypeAdapter(list[TrafficSection]).validate_python(value))


OtherTraffic: TypeAlias = Annotated[
    tuple[TrafficSection, ...], PlainValidator(_sections), Field(examples=[f"[{SAMPLE}]"])
]
"""In the order of the file."""


def validate_traffic(senders: OtherTraffic, network: Network) -> None:
    """Raise a ValidationError below `traffic` for each sender that is not between two hosts of the network."""
    findings: list[tuple[Place, str]] = []
    for number, sender in enumerate(senders):
        place: Place = ("traffic", number, "between")
        unknown_ends = [(i, end) for i, end in enumerate(sender.between) if end not in network.hosts]
        findings += [((*place, i), unknown(end, "a host of this network", network.hosts)) for i, end in unknown_ends]
        if len(set(sender.between)) == 1:
            findings.append((place, f'leads from "{sender.between[0]}" to itself; name two hosts.'))
    if findings:
        raise refusals(findings)
