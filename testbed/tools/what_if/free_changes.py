"""The changes that cost nothing: the TCP settings to try, their combination, and what each needs on real hosts.

A free change needs no new hardware or link. The `sysctl` commands still need root on every host, streams need support
in the training code, and another site may have other prices.
"""

import math
from collections.abc import Iterator, Sequence
from dataclasses import replace
from typing import Any

from testbed.network.model import Tcp
from testbed.network.sysctl import compute_buffer_size, compute_max_bdp
from testbed.spec.network.tcp import MAX_STREAMS
from testbed.spec.run import RunSpec
from testbed.spec.sections.relax import MAX_FACTOR, Relaxation, TcpChange

NUM_STREAMS = 8
"""Number of streams that is tried, unless twice the current number is more."""
BBR = Relaxation(tcp=TcpChange(congestion="bbr"))
NO_IDLE_RESTART = Relaxation(tcp=TcpChange(slow_start_after_idle=False))


def list_tcp_changes(run: RunSpec, factor: float) -> Iterator[Relaxation]:
    """Yield one change for each TCP setting that could speed up a run."""
    tcp = run.tcp
    if run.algorithm.is_timing_only or not run.algorithm.programs:  # other programs open their own connections
        streams = min(MAX_STREAMS, max(NUM_STREAMS, 2 * tcp.streams))
        yield Relaxation(tcp=TcpChange(streams=streams))
    if tcp.congestion != "bbr":  # BBR does not restart an idle connection
        yield BBR
        yield NO_IDLE_RESTART
    if tcp.buffer:
        sufficient = compute_buffer_size(replace(tcp, buffer=None), compute_max_bdp(run.network, run.changes))
        needed = math.ceil(sufficient / (tcp.send_buffer or tcp.buffer))
        yield Relaxation(buffers=min(MAX_FACTOR, max(factor, needed)))


def combine_changes(changes: Sequence[Relaxation]) -> tuple[Relaxation, ...]:
    """Merge the TCP settings into one change. Of several changes of another kind, keep the first."""
    settings: dict[str, Any] = {}
    by_kind: dict[str, Relaxation] = {}
    for change in changes:
        if change.tcp:
            settings |= change.tcp.settings
        else:
            by_kind.setdefault(change.kind, change)
    if settings.get("congestion") == "bbr":
        settings.pop("slow_start_after_idle", None)
    if settings:
        return Relaxation(tcp=TcpChange(**settings)), *by_kind.values()
    return tuple(by_kind.values())


def list_tcp_names(change: TcpChange) -> Iterator[str]:
    """Name each setting in words that can follow "using"."""
    if change.streams:
        yield f"{change.streams} TCP streams"
    if change.congestion:
        yield change.congestion.upper()
    if change.slow_start_after_idle is not None:
        yield "slow start after idle" if change.slow_start_after_idle else "no slow start after idle"


def list_requirements(change: Relaxation, tcp: Tcp) -> Iterator[str]:
    """Yield what real hosts need for a change. `tcp` has the settings after it."""
    settings = change.tcp.settings if change.tcp else {}
    if "streams" in settings:
        yield f"split each message over {tcp.streams} connections; NCCL has NCCL_NSOCKS_PERTHREAD for this"
    if "congestion" in settings:
        yield f"sysctl -w net.ipv4.tcp_congestion_control={tcp.congestion}"
    if "slow_start_after_idle" in settings:
        yield f"sysctl -w net.ipv4.tcp_slow_start_after_idle={int(tcp.slow_start_after_idle)}"
    if change.buffers:
        yield f'sysctl -w net.ipv4.tcp_rmem="4096 131072 {tcp.buffer}"'
        yield f'sysctl -w net.ipv4.tcp_wmem="4096 16384 {tcp.send_buffer or tcp.buffer}"'
    if change.server:
        yield f"run the server on a host in {change.server} that all workers can reach"
