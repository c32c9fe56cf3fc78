"""TCP connections whose window stays small although their path has room, and the time that training loses to them."""

from collections import defaultdict
from collections.abc import Sequence
from typing import NamedTuple

import numpy as np
import pandas as pd

from testbed.analysis.bottleneck.overdue_transfers import OverdueTransfer, TransferDeadlines
from testbed.analysis.bottleneck.port_states import has_unknown_paths
from testbed.analysis.bottleneck.time_sampling import RunSampler
from testbed.analysis.measures.curves import RUN_KEY, compute_time_to_target
from testbed.analysis.measures.failures.outages import RunView, get_host, iter_runs
from testbed.analysis.measures.time_intervals import compute_coverage, merge_intervals, union_length
from testbed.record.results import Results
from testbed.spec.engines import ENGINES
from testbed.spec.metric import METRICS
from testbed.spec.run import RunSpec

MIN_STALLED_TIME = 0.1
"""Fraction of a time to target above which stalls are named."""


class TcpStall(NamedTuple):
    """The stalls of one run, and the hosts of the connection that cost the most time."""

    fraction: float
    """Fraction of the time to target that they take, or of the whole run if it missed the target."""
    seed: int
    source: str
    target: str


def find_tcp_stalls(results: Results, steps: pd.DataFrame) -> dict[str, list[TcpStall]]:
    """Return the runs that lose much time to stalls, worst first, for each algorithm that has any.

    `steps` has the score curves.
    """
    horizon = results.horizon
    crossings = compute_time_to_target(steps, horizon.target, horizon.time, METRICS[horizon.metric], horizon.sustain)
    times = crossings.set_index(RUN_KEY)["time"].to_dict()
    stalls = defaultdict(list)
    for run in iter_runs(results, {key for key, spec in results.specs.items() if _can_detect_stalls(spec)}):
        label, _ = run.key
        if stall := _find_stall(results, run, min(times.get(run.key, run.end), run.end)):
            stalls[label].append(stall)
    return {label: sorted(stalls[label], reverse=True) for label in sorted(stalls)}


def describe_tcp_stall(name: str, stall: TcpStall) -> str:
    """Describe a stall of the algorithm with a display name, in a sentence without a full stop."""
    return (
        f"{name} loses about {stall.fraction:.0%} of its time in seed {stall.seed} "
        f"to a stalled TCP connection from {stall.source} to {stall.target}"
    )


def _can_detect_stalls(spec: RunSpec) -> bool:
    """Return whether a run records messages whose rates depend only on TCP and on known links."""
    engine = ENGINES[spec.engine]
    if engine.real_time:  # a busy CPU or an unknown bandwidth looks like a stall
        return False
    if engine.simulated and not spec.simulates_packets:
        return False
    return not (spec.algorithm.programs or spec.tcp.ring_pacing or spec.network.machines)


def _find_stall(results: Results, run: RunView, end: float) -> TcpStall | None:
    label, seed = run.key
    if has_unknown_paths(run.spec, end):
        return None
    changes = results.changes[(results.changes["algorithm"] == label) & (results.changes["seed"] == seed)]
    overdue = [item for item in TransferDeadlines(run, changes).list_overdue() if item.due < end]
    longest = union_length([item.due for item in overdue], [min(item.arrived, end) for item in overdue])
    if longest <= MIN_STALLED_TIME * end:  # most runs end here, without the cost of their critical paths
        return None

    by_connection = defaultdict(list)
    for item in _postpone_to_other_arrivals(run, overdue):
        by_connection[item.source, item.target].append(item)
    waits = RunSampler(results, label, seed, end).list_critical_transfers()
    lost = {}
    for connection, items in by_connection.items():
        late = merge_intervals([item.due for item in items], [item.arrived for item in items])
        starts, ends, weights = np.reshape(waits.get(connection, []), (-1, 3)).T
        lost[connection] = float(weights @ (compute_coverage(late, ends) - compute_coverage(late, starts)))
    fraction = sum(lost.values()) / end
    if fraction <= MIN_STALLED_TIME:
        return None
    source, target = max(lost, key=lost.__getitem__)
    return TcpStall(fraction, seed, get_host(source), get_host(target))


def _postpone_to_other_arrivals(run: RunView, overdue: Sequence[OverdueTransfer]) -> list[OverdueTransfer]:
    """Make each transfer due no sooner than the others that its receiver also waits for, such as a straggler's."""
    messages = run.messages
    stalled = {(item.source, item.target) for item in overdue}
    postponed = []
    for target in sorted({item.target for item in overdue}):
        sources = [source for source, other in stalled if other == target]
        arrivals = np.sort(messages["arrived"][(messages["target"] == target) & ~messages["source"].isin(sources)])
        sends = np.sort(messages["sent"][messages["source"] == target])
        for item in overdue:
            if item.target != target:
                continue
            count = arrivals.searchsorted(item.arrived)
            # A receiver that has answered the last arrival handles its peers independently.
            if count and sends.searchsorted(arrivals[count - 1]) == sends.searchsorted(item.arrived):
                item = item._replace(due=max(item.due, arrivals[count - 1]))
            postponed.append(item)
    return postponed
