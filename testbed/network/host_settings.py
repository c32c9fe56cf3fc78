"""The packet and buffer sizes of hosts over time.

Both depend on the links. A host adopts the sizes that a link change calls for when it happens, and keeps them, so that
a change has no effect before its time.
"""

from collections.abc import Iterator, Sequence
from dataclasses import dataclass
from itertools import groupby
from operator import attrgetter

from testbed.network.gso import get_gso_max_segs, get_queue_fraction
from testbed.network.model import Change, Link, Network, Tcp
from testbed.network.sysctl import compute_buffer_size, compute_max_bdp


@dataclass(frozen=True)
class HostSettings:
    """The sizes that all hosts use from `time` on."""

    time: float
    gso_max_segs: int
    max_bdp: float
    """Bandwidth-delay product in bytes for which socket buffers are sized."""


def list_host_settings(
    network: Network,
    tcp: Tcp,
    changes: Sequence[Change],
    bulk: bool = False,
    sizes_buffers: bool = True,
    payload: float = 0,
) -> list[HostSettings]:
    """Return the initial settings, followed by those of each later time at which they differ.

    Args:
        network: Network in its initial state.
        tcp: TCP settings.
        changes: Link changes in chronological order.
        bulk: Whether to prefer large GSO packets; see `get_gso_max_segs`.
        sizes_buffers: Whether to compute `max_bdp`, which takes quadratic time. If not, it is 0.
        payload: Bytes of `workload.payload` after scaling, which may also select large packets.
    """
    bdp = compute_max_bdp(network, ()) if sizes_buffers else 0.0
    peak_bdp = compute_max_bdp(network, changes) if sizes_buffers else 0.0
    settings = [HostSettings(0.0, get_gso_max_segs(network, (), tcp, bulk, payload), bdp)]
    for time, extremes in _iter_extremes(changes):
        buffer = compute_buffer_size(tcp, bdp)
        if buffer < compute_buffer_size(tcp, peak_bdp):
            bdp = compute_max_bdp(network, extremes)
        current = HostSettings(time, get_gso_max_segs(network, extremes, tcp, bulk, payload), bdp)
        if time <= 0:
            settings = [current]
        elif current.gso_max_segs != settings[-1].gso_max_segs or compute_buffer_size(tcp, bdp) != buffer:
            settings.append(current)
    return settings


def _iter_extremes(changes: Sequence[Change]) -> Iterator[tuple[float, list[Change]]]:
    """Yield each time at which a property of a link reaches a new extreme, and the changes with the extremes so far."""
    extremes: dict[tuple[str, str, int], tuple[float, Change]] = {}
    for time, simultaneous in groupby(changes, key=attrgetter("time")):
        has_new_extreme = False
        for change in simultaneous:
            for index, value in enumerate(_measure_link(change.link)):
                key = change.link.a, change.link.b, index
                if key not in extremes or value > extremes[key][0]:
                    extremes[key] = value, change
                    has_new_extreme = True
        if has_new_extreme:
            yield time, list({id(change): change for _, change in extremes.values()}.values())


def _measure_link(link: Link) -> list[float]:
    """Return the properties whose maxima over time determine the settings."""
    values = [-get_queue_fraction(link)]
    for channel in link.ports.values():
        values += [channel.rate or 0.0, channel.delay, -(channel.queue or 0), 0 < channel.loss < 1, channel.loss == 1]
    return values
