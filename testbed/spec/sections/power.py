"""Device power model, as specified in an experiment or a device profile.

{computing: 10 W, waiting: 3 W, sent: 5 J/MB, received: 4 J/MB}
"""

from dataclasses import dataclass
from typing import Annotated

from pydantic import Field

from testbed.spec.parsing.section import Section
from testbed.spec.parsing.units import JoulesPerByte, Watts


@dataclass(frozen=True)
class Power:
    """Power model of one device."""

    computing: float
    """Power in watts while computing."""
    waiting: float
    """Power in watts at all other times, including during communication."""
    sent: float = 0.0
    """Additional joules per byte sent."""
    received: float = 0.0
    """Additional joules per byte received."""


class PowerSection(Section):
    """YAML schema of `Power`."""

    computing: Annotated[Watts, Field(examples=["10 W"])]
    waiting: Annotated[Watts, Field(examples=["3 W"])]
    sent: Annotated[JoulesPerByte, Field(examples=["5 J/MB"])] = 0.0
    received: Annotated[JoulesPerByte, Field(examples=["4 J/MB"])] = 0.0

    @property
    def power(self) -> Power:
        """Section values as a plain dataclass."""
        return Power(self.computing, self.waiting, self.sent, self.received)
