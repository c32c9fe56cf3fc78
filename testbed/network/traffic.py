"""Background traffic models. Schedules are deterministic given the RNG."""

import math
from collections.abc import Iterator
from dataclasses import dataclass
from typing import TYPE_CHECKING

if TYPE_CHECKING:  # also imported by guests that only build the network
    import numpy as np

SEND_INTERVAL = 0.1
"""Interval between the writes of a constant-rate sender, in seconds."""
PARETO_ALPHA = 1.5
"""Pareto alpha of transfer sizes: finite mean, infinite variance. Crovella and Bestavros, 1997, found 1.0 to 1.5."""


@dataclass(frozen=True)
class Traffic:
    """A background flow: a sequence of TCP transfers between two hosts."""

    source: str
    target: str
    rate: float
    """Payload rate during on periods in bit/s, or the long-run average if `size` is set."""
    on: float = math.inf
    """Mean of the exponentially distributed on periods, in seconds."""
    off: float = 0.0
    """Mean of the exponentially distributed off periods, in seconds."""
    size: float | None = None
    """Mean transfer size in bytes. If set, transfers have Poisson arrivals and Pareto-distributed sizes."""


def generate_transfers(traffic: Traffic, rng: np.random.Generator) -> Iterator[tuple[float, int]]:
    """Return an infinite iterator of transfers as (start time in seconds, size in bytes)."""
    return _generate_on_off(traffic, rng) if traffic.size is None else _generate_pareto(traffic, traffic.size, rng)


def _generate_on_off(traffic: Traffic, rng: np.random.Generator) -> Iterator[tuple[float, int]]:
    time, chunk_size = 0.0, traffic.rate * SEND_INTERVAL / 8
    while True:
        end = math.inf if traffic.on == math.inf else time + float(rng.exponential(traffic.on))
        start, num_chunks = time, 0
        while time < end:
            fraction = min(1.0, (end - time) / SEND_INTERVAL)  # the last chunk may be partial
            yield time, round((num_chunks + fraction) * chunk_size) - round(num_chunks * chunk_size)
            num_chunks += 1
            time = start + num_chunks * SEND_INTERVAL
        time = end + float(rng.exponential(traffic.off))


def _generate_pareto(traffic: Traffic, size: float, rng: np.random.Generator) -> Iterator[tuple[float, int]]:
    """Yield Poisson arrivals with Pareto-distributed sizes of mean `size`."""
    time, min_size = 0.0, size * (PARETO_ALPHA - 1) / PARETO_ALPHA
    while True:
        time += float(rng.exponential(8 * size / traffic.rate))
        yield time, math.ceil(min_size * (1 + float(rng.pareto(PARETO_ALPHA))))
