"""What a device uses while it computes, waits, sends and receives, as an experiment file or a device's profile says it.

{computing: 10 W, waiting: 3 W, sent: 5 J/MB, received: 4 J/MB}
"""

from __future__ import annotations

from dataclasses import dataclass
from typing import Annotated

from pydantic import Field

from testbed.spec.parsing.section import Section
from testbed.spec.parsing.units import JoulesPerByte, Watts


@dataclass(frozen=True)
class Power:
    """What one device uses."""

    computing: float
    """watts."""
    waiting: float
    """watts whenever it does not compute, also while its messages travel."""
    sent: float = 0.0
    """joules per byte, in addition."""
    received: float = 0.0
    """joules per byte, in addition."""


class PowerSection(Section):
    """The same in a file."""

    computing: Annotated[Watts, Field(examples=["10 W"])]
    waiting: Annotated[Watts, Field(examples=["3 W"])]
    sent: Annotated[JoulesPerByte, Field(examples=["5 J/MB"])] = 0.0
    received: Annotated[JoulesPerByte, Field(examples=["4 J/MB"])] = 0.0

    @property
    def power(self) -> Power:
        """Without the means of a file."""
        return Power(self.computing, self.waiting, self.sent, self.received)
