"""The `tcp` section of a network: settings of all connections."""

from __future__ import annotations

from typing import Annotated, Literal

from pydantic import Field, PlainValidator, TypeAdapter, ValidationError

from testbed.network.model import Tcp
from testbed.network.sysctl import STOCK_RECEIVE_BUFFER, STOCK_SEND_BUFFER
from testbed.spec.parsing.section import Section
from testbed.spec.parsing.units import Size

MOST_STREAMS = 64
"""more would help nobody, and their buffers fill a guest's memory."""


def _parse_buffer(value: object) -> int | str | None:
    """Accept a size, or `default` for the limits of an untuned Linux host."""
    if value is None:
        return None
    if value == "default":
        return "default"
    try:
        return int(TypeAdapter(Size).validate_python(value))
    except ValidationError as error:
        raise ValueError(f'{error.errors()[0]["ctx"]["error"]} For stock Linux limits, write "default".') from None


class TcpSection(Section):
    """TCP settings. The first two default to those of Linux, the buffer to what `Tcp` says."""

    congestion: Annotated[Literal["cubic", "bbr", "reno"], Field(examples=["cubic"])] = "cubic"
    slow_start_after_idle: Annotated[bool, Field(examples=["false"])] = True
    buffer: Annotated[int | Literal["default"] | None, PlainValidator(_parse_buffer), Field(examples=["4 MB"])] = None
    streams: Annotated[int, Field(ge=1, le=MOST_STREAMS, examples=["4"])] = 1
    """connections that share each vector from one node to another."""

    def tcp(self) -> Tcp:
        """The settings as a run holds them."""
        if self.buffer == "default":
            return Tcp(
                self.congestion, self.slow_start_after_idle, STOCK_RECEIVE_BUFFER, self.streams, STOCK_SEND_BUFFER
            )
        return Tcp(self.congestion, self.slow_start_after_idle, self.buffer, self.streams)
