"""The `network.tcp` section, which applies to all connections."""

from dataclasses import replace
from typing import Annotated, Literal

from pydantic import Field, PlainValidator

from testbed.network.model import Tcp
from testbed.network.sysctl import DEFAULT_RMEM_MAX, DEFAULT_WMEM_MAX
from testbed.spec.parsing.section import Section
from testbed.spec.parsing.spelling import is_keyword
from testbed.spec.parsing.units import SIZE, parse_quantity

MAX_STREAMS = 64
"""Maximum number of parallel streams. Higher values add no throughput and can exhaust guest memory."""


def _parse_buffer(value: object) -> int | str:
    """Accept a size, or `default` for the limits of an untuned Linux host."""
    if is_keyword(value, "default"):
        return "default"
    try:
        return int(parse_quantity(value, SIZE))
    except ValueError as error:
        raise ValueError(f'{error} For stock Linux limits, use "default".') from None


class TcpSection(Section):
    """TCP settings. Congestion control and slow start use the Linux defaults; see `Tcp` for the default buffer."""

    congestion: Annotated[Literal["cubic", "bbr", "reno", "dctcp"], Field(examples=["cubic"])] = "cubic"
    slow_start_after_idle: Annotated[bool, Field(examples=["false"])] = True
    buffer: Annotated[int | Literal["default"] | None, PlainValidator(_parse_buffer), Field(examples=["4 MB"])] = None
    streams: Annotated[int, Field(ge=1, le=MAX_STREAMS, examples=["4"])] = 1
    """Number of parallel connections over which each vector is striped."""
    ring_pacing: Annotated[bool, Field(examples=["true"])] = False
    """Whether ring collectives are paced at the current rate of their links, which a real node does not know."""

    def to_tcp(self) -> Tcp:
        """Convert the section to `Tcp` settings."""
        tcp = Tcp(self.congestion, self.slow_start_after_idle, streams=self.streams, ring_pacing=self.ring_pacing)
        if self.buffer == "default":
            return replace(tcp, buffer=DEFAULT_RMEM_MAX, send_buffer=DEFAULT_WMEM_MAX)
        return replace(tcp, buffer=self.buffer)
