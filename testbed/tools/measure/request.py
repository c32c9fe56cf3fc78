"""What to measure, and the time and traffic that it needs."""

from dataclasses import dataclass
from pathlib import Path

from testbed.tools.measure.hosts import Host

NUM_STREAMS = 8
MAX_STREAMS = 32
"""Streams of a further test, for a path that `NUM_STREAMS` do not fill."""
NUM_EXCHANGES = 3
MIN_FLOW_SIZE = 10_000_000
"""Fewest bytes that the traffic limit must leave for each flow."""
WIRE_OVERHEAD = 1.1
"""Traffic that is charged per byte of payload, to allow for headers, acknowledgements and logs."""


@dataclass(frozen=True)
class Request:
    """The arguments of `testbed network measure`. Sizes are in bytes."""

    hosts: tuple[Host, ...]
    output: Path
    duration: float
    """Seconds of traffic in each test."""
    max_traffic: float
    model_size: int
    port: int
    ssh_config: Path | None = None

    @property
    def names(self) -> list[str]:
        """The names of the hosts."""
        return [host.name for host in self.hosts]

    @property
    def ports(self) -> range:
        """The TCP ports of each host, which serves all the others at once."""
        return range(self.port, self.port + len(self.hosts) - 1)

    @property
    def records_path(self) -> Path:
        """The file of raw measurements."""
        return self.output.with_suffix(".measurements.json")

    def compute_exchange_size(self, send_buffer: int, backlog: int | None) -> int:
        """Return the bytes to write, so that a message arrives although iperf3 discards what its buffer holds last.

        `backlog` is what the buffer held in an earlier test, if that is known.
        """
        excess = min(send_buffer, 2 * self.model_size)
        if backlog:
            excess = min(excess, 2 * backlog)
        return self.model_size + excess

    def compute_exchange_traffic(self, send_buffer: int) -> float:
        """Return the traffic to reserve for one exchange between hosts with this largest send buffer."""
        # This exceeds `compute_exchange_size`, to leave room for retransmissions.
        excess = min(2 * send_buffer, 3 * self.model_size)
        num_messages = len(self.hosts) * (len(self.hosts) - 1)
        return num_messages * (self.model_size + excess) * WIRE_OVERHEAD
