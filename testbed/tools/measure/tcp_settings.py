"""The one set of TCP settings that stands for all hosts in a network file."""

from collections.abc import Sequence
from dataclasses import dataclass
from itertools import permutations
from statistics import mode
from typing import get_args

from testbed.network.sysctl import DEFAULT_RMEM_MAX, DEFAULT_WMEM_MAX
from testbed.spec.network.tcp import TcpSection
from testbed.tools.measure.records import HostRecord

_CONGESTION_CONTROLS = get_args(TcpSection.model_fields["congestion"].annotation)


@dataclass(frozen=True)
class TcpSettings:
    """The values of the `tcp` section."""

    congestion: str
    slow_start_after_idle: bool
    buffer: int | None
    """Largest socket buffer in bytes, or None for Linux's defaults."""

    def is_window_limited(self, goodput: float, rtt: float) -> bool:
        """Return whether the buffers explain why a stream gets no more than `goodput` bit/s."""
        window = (self.buffer or DEFAULT_RMEM_MAX) / 2
        return goodput * rtt / 8 > 0.8 * window


def choose_tcp_settings(hosts: Sequence[HostRecord]) -> TcpSettings:
    """Return the most common settings and the largest buffer. Smaller windows become limits per connection."""
    supported = [host.congestion for host in hosts if host.congestion in _CONGESTION_CONTROLS]
    congestion = mode(supported or ["cubic"])
    slow_start_after_idle = mode(host.slow_start_after_idle for host in hosts)
    # A window is about half of a receive buffer, and three quarters of a send buffer.
    ratio = DEFAULT_RMEM_MAX / DEFAULT_WMEM_MAX
    buffer = max(min(ratio * source.send_buffer, target.receive_buffer) for source, target in permutations(hosts, 2))
    return TcpSettings(congestion, slow_start_after_idle, None if buffer == DEFAULT_RMEM_MAX else round(buffer))
