"""The reason why a timing-only run is far slower than its links allow, and the remedy."""

import math
from collections import Counter, defaultdict
from collections.abc import Iterator, Mapping

from testbed.engines.programs.timing_logs import summarise_job
from testbed.engines.programs.timing_steps import TimedSteps, select_events
from testbed.engines.programs.timing_traffic import TimedJob
from testbed.network.nccl import Transfer
from testbed.network.nccl_limits import Limit, RingLimits
from testbed.record.caveat import Caveat
from testbed.spec.run import RunSpec

MIN_SLOWDOWN = 1.3
"""Ratio of the step to the sum of its compute time and its bandwidth bound, from which the cause is named."""
MIN_EXPLAINED = 0.7
"""Fraction of the exposed communication that a limit must account for."""
MIN_BYTES = 10**7
"""Traffic per step below which latency is expected to dominate."""
_LIMITS: dict[Limit, tuple[str, str]] = {
    "in_flight": (
        "NCCL has too little data in flight for the latency",
        "use larger collectives, as with DDP's bucket_cap_mb, and raise NCCL_BUFFSIZE to each rank's shard",
    ),
    "sockets": (
        "socket buffers, random loss or connection_bandwidth limit each connection",
        "raise network.tcp.streams, or network.tcp.buffer if it is set",
    ),
}


def _time_rings(steps: TimedSteps, run: RunSpec) -> tuple[dict[Limit, float], int]:
    """Return the seconds per step that each limit imposes on a process's rings, and their largest burst in bytes."""
    rings: dict[tuple[str, ...], Counter[Transfer]] = defaultdict(Counter)
    for _, time, hosts, transfer in select_events(steps.events, "ring"):
        if steps.start < time <= steps.end and set(hosts) <= set(run.network.hosts):
            rings[tuple(hosts)][Transfer(*transfer)] += 1
    totals: dict[Limit, float] = defaultdict(float)
    burst = 0
    for hosts, transfers in rings.items():
        limits = RingLimits(run.network, run.tcp, hosts)
        for transfer, count in transfers.items():
            burst = max(burst, len(hosts) * transfer.initial)  # all data in flight can gather at one queue
            for limit, seconds in limits.time_transfer(transfer).items():
                totals[limit] += seconds * count / steps.count
    return totals, burst


def explain_slowdown(job: TimedJob, run: RunSpec, drops: Mapping[str, int]) -> Iterator[Caveat]:
    """Yield a warning if the collectives leave the busiest link idle. `drops` has the dropped packets of each port."""
    timing = summarise_job(job, run.network)
    if not timing.port_seconds or sum(job.traffic.values()) < MIN_BYTES or run.events or run.traffic or run.failures:
        return
    if timing.seconds < MIN_SLOWDOWN * (timing.compute + timing.port_seconds):
        return
    leader = max(job.processes, key=lambda steps: len(select_events(steps.events, "ring")))
    totals, burst = _time_rings(leader, run)
    if not totals:
        return
    limit = max(_LIMITS, key=totals.__getitem__)
    if totals[limit] > max(MIN_EXPLAINED * timing.exposed, MIN_SLOWDOWN * totals["bandwidth"]):
        cause, action = _LIMITS[limit]
    elif any(drops.values()) and not any(channel.loss for channel in run.network.list_channels()):
        port = max(drops, key=drops.__getitem__).replace(">", " to ")
        cause = f"bursts overflowed the queue from {port}, and TCP slows down after each drop"
        action = f'set "queue: {math.ceil(1.1 * burst / 1e6)} MB" on the links, or give the hosts a lan of their rate'
    elif totals[limit] > MIN_SLOWDOWN * totals["bandwidth"]:
        cause, action = _LIMITS[limit]
        cause = f"for about {totals[limit]:.3g} s, {cause}"
    else:
        return
    text = f"a step waits {timing.exposed:.3g} s, but its busiest link needs only {timing.port_seconds:.3g} s: {cause}"
    yield Caveat("program", "warning", text, action=action)
