"""Detection of runs and workers that stopped making progress after a failure.

A node that cannot continue records a `stalled` note. A node that waits for a message from any sender, or from a host
that was lost silently, does not, so stalls are also inferred from the time since the workers last computed.
"""

from collections.abc import Iterable, Mapping
from dataclasses import dataclass, replace
from typing import NamedTuple

import numpy as np
import pandas as pd

from testbed.analysis.bottleneck.port_states import drop_repeated_readings
from testbed.analysis.measures.curves import RUN_KEY
from testbed.analysis.measures.epochs import RunKey
from testbed.analysis.measures.failures.outages import RunView, get_host, iter_runs
from testbed.analysis.measures.replicas import is_averaged_by_server
from testbed.analysis.measures.time_intervals import NO_INTERVALS, Intervals, merge_intervals
from testbed.record.results import Results
from testbed.record.tables import MEAN
from testbed.spec.note_names import DIVERGED, NOT_RESTARTED, PEER_LOST, RESTARTED, STALLED
from testbed.spec.run import CRASH

IDLE_FACTOR = 3.0
"""Minimum ratio of a stall to the longest earlier computation or gap between computations."""
TIMEOUT_FACTOR = 1.5
"""Minimum ratio of a stall to a timeout that would end it, unless the stall lasts for most of the run."""
BUSY_NETWORK_RATIO = 0.25
"""Fraction of the run's mean traffic rate above which idle workers are assumed to wait for a transfer."""
END_TOLERANCE = 0.05
"""Maximum seconds by which a wait that was open at the end of a run can be recorded as ending earlier."""


@dataclass(frozen=True)
class Stall:
    """A wait for a failed node that lasted until the end of a run."""

    time: float
    """Time in seconds from which the run, or the first of `nodes`, made no progress."""
    waiting_for: tuple[str, ...]
    """The failed nodes."""
    nodes: tuple[str, ...] = ()
    """The nodes that stalled while others continued; empty if the whole run stalled."""

    @property
    def is_partial(self) -> bool:
        """Whether training continued on other nodes."""
        return bool(self.nodes)


def find_stalls(results: Results) -> dict[RunKey, Stall]:
    """Return the complete or partial stall of each run that has one."""
    return {run.key: stall for run in iter_runs(results) if (stall := find_stall(run))}


class _Wait(NamedTuple):
    since: float
    peers: tuple[str, ...]


def find_stall(run: RunView) -> Stall | None:
    """Return the stall of a run, or None if all live nodes continued or the run diverged."""
    if not run.failures or len(run.get_notes(DIVERGED)):
        return None
    declared, final = _read_stalled_nodes(run)
    workers = run.spec.network.workers
    live = [worker for worker in workers if not run.is_down_at_end(worker)]
    last_active = {worker: float(ends.max()) for worker, (_, ends) in run.compute_spans.items()}
    last = max(last_active.values(), default=0.0)
    # A node records a stall when it detects the failure, which may be long after the last computation.
    final = {node: _Wait(min(since, last_active.get(node, last)), peers) for node, (since, peers) in final.items()}
    if stall := _find_server_stall(run, final):
        return stall
    final |= _find_dependent_workers(run, final, last_active)
    if (live and all(worker in final for worker in live)) or _is_idle(run, live, last):
        return _make_stall(run, last, list(declared.values()) if live else [_Wait(last, tuple(workers))])
    waits = {node: wait for node, wait in final.items() if not run.is_down_at_end(node)}
    waits |= _infer_stalled_workers(run, [worker for worker in live if worker not in final], last_active)
    if not waits:
        return None
    stall = _make_stall(run, min(wait.since for wait in waits.values()), waits.values())
    ranks = {worker: rank for rank, worker in enumerate(workers)}
    return replace(stall, nodes=tuple(sorted(waits, key=lambda node: ranks.get(node, -1))))


def _read_stalled_nodes(run: RunView) -> tuple[dict[str, _Wait], dict[str, _Wait]]:
    """Return the waits of the nodes that recorded a stall and did not resume, and those that would never have ended.

    A node also records a stall if the run ends while it waits for a host that is due to recover.
    """
    restarts = run.get_notes(RESTARTED).groupby("node")["time"].max()
    declared, final = dict[str, _Wait](), set[str]()
    for time, node, peer, since in run.get_notes(STALLED)[["time", "node", "peer", "value"]].itertuples(index=False):
        resumed = node in run.compute_spans and run.compute_spans[node][0][-1] > time
        if not resumed and restarts.get(node, -1.0) <= time:
            earlier = declared.get(node, _Wait(since, ()))
            declared[node] = _Wait(earlier.since, (*earlier.peers, peer))
            if time < run.end - END_TOLERANCE or not _is_due_to_recover(run, peer):
                final.add(node)
    return declared, {node: wait for node, wait in declared.items() if node in final}


def _find_server_stall(run: RunView, final: Mapping[str, _Wait]) -> Stall | None:
    """Return a stall if every server whose model is evaluated has stalled or is lost, even if workers still compute."""
    trained = run.metrics[run.metrics["version"] > 0]
    servers = set((trained if len(trained) else run.metrics)["node"])
    if is_averaged_by_server(run.metrics):
        servers.discard(MEAN)
    if not servers or servers & {MEAN, *run.spec.network.workers} or run.spec.algorithm.programs:
        return None
    waits = []
    for server in sorted(servers):
        if server in final:
            waits.append(final[server])
        elif run.is_down_at_end(server) and not _is_due_to_recover(run, server):
            waits.append(_Wait(float(run.get_downtime(server)[0][-1]), (server,)))
        else:
            return None
    return _make_stall(run, max(wait.since for wait in waits), waits)


def _is_due_to_recover(run: RunView, node: str) -> bool:
    """Return whether a node would have returned after the end of the run, or has only just returned."""
    failures = [failure for failure in run.failures if failure.host == get_host(node)]
    is_excluded = (run.get_notes(NOT_RESTARTED)["node"] == node).any()
    return bool(failures) and failures[-1].duration is not None and not is_excluded


def _is_idle(run: RunView, live: list[str], last: float) -> bool:
    """Return whether all workers have waited since `last` for much longer than an ordinary round."""
    if run.spec.algorithm.programs and (not run.compute_spans or run.end < run.spec.horizon.time):
        return False  # the programs charged no compute time, or they exited
    if not run.compute_spans and not run.spec.compute.step:
        return False  # computations that take no time leave no spans
    busy = merge_intervals(*_concatenate(run.compute_spans.values()))
    if run.end - max(last, run.failures[0].time) <= _compute_threshold(run, [busy]):
        return False
    is_waiting = not live or bool(run.spec.algorithm.programs) or not _get_open_waits(run).empty
    return is_waiting and not _is_transferring(run, (max(last, run.failures[0].time) + run.end) / 2)


def _find_dependent_workers(
    run: RunView, final: Mapping[str, _Wait], last_active: Mapping[str, float]
) -> dict[str, _Wait]:
    """Return the wait of each worker that has waited for a stalled node for longer than any earlier gap."""
    if not final:
        return {}
    limit = run.end - _compute_threshold(run, run.compute_spans.values()) / IDLE_FACTOR
    return {
        node: _Wait(last_active[node], final[peer].peers)
        for node, peer in _get_open_waits(run)[["node", "peer"]].itertuples(index=False)
        if peer in final and node not in final and last_active.get(node, limit) < limit
    }


def _infer_stalled_workers(run: RunView, workers: list[str], last_active: Mapping[str, float]) -> dict[str, _Wait]:
    """Return the wait of each worker that is idle while others compute."""
    if not run.compute_spans:
        return {}
    threshold, waits = _compute_threshold(run, run.compute_spans.values()), _get_open_waits(run)
    if run.end - max(last_active.values()) > threshold:  # no worker computes; see `_is_idle`
        return {}
    failed_hosts, stalled = {failure.host for failure in run.failures}, {}
    for worker in workers:
        since = max([last_active.get(worker, 0.0), *run.get_downtime(worker)[1]])
        peers = waits["peer"][waits["node"] == worker].tolist()
        if run.end - max(since, run.failures[0].time) <= threshold or not peers:
            continue
        lost = [peer for peer in peers if get_host(peer) in failed_hosts]
        if not lost and _may_be_unsampled(run, worker, peers):
            continue
        if lost or since >= run.failures[0].time - threshold / IDLE_FACTOR:  # an older wait has another cause
            stalled[worker] = _Wait(since, tuple(lost))
    return stalled


def _may_be_unsampled(run: RunView, worker: str, peers: list[str]) -> bool:
    """Return whether a worker waits for a server that samples its clients, or that has not yet given it any work."""
    if any(peer in run.spec.network.workers for peer in peers):
        return False
    if run.spec.algorithm.hyper.get("fraction", 1) != 1:
        return True
    return worker not in run.compute_spans and not run.spec.get_outages(worker)


def _compute_threshold(run: RunView, activity: Iterable[Intervals]) -> float:
    """Return the idle time in seconds above which a wait is a stall, given the busy periods of one or more workers.

    If a node is permanently lost, waits for hosts that recovered are no precedent and are ignored.
    """
    is_permanent = any(failure.duration is None for failure in run.failures) or len(run.get_notes(NOT_RESTARTED))
    recoveries = np.sort([failure.end for failure in run.failures if is_permanent])
    longest = max((float((ends - starts).max()) for starts, ends in _list_unpaused_spans(run, recoveries)), default=0.0)
    for starts, ends in activity:
        previous = np.append(0.0, ends[:-1])[: len(starts)]
        ordinary = np.searchsorted(recoveries, previous, "right") == np.searchsorted(recoveries, starts, "right")
        longest = max(longest, float((starts - previous)[ordinary].max(initial=0.0)))
    detection = run.spec.failure_timeout
    is_undetected = any(
        item.kind != CRASH and item.time > run.end - TIMEOUT_FACTOR * detection for item in run.failures
    )
    timeouts = [0.0, run.spec.algorithm.hyper.get("timeout")]
    if is_undetected:
        timeouts.append(detection)
    timeout = max(value for value in timeouts if isinstance(value, int | float))
    return max(IDLE_FACTOR * longest, min(TIMEOUT_FACTOR * timeout, run.end / 2))


def _list_unpaused_spans(run: RunView, recoveries: np.ndarray) -> list[Intervals]:
    """Return each worker's computations, except those that a pause prolonged."""
    spans = []
    for starts, ends in run.compute_spans.values():
        kept = np.searchsorted(recoveries, starts, "right") == np.searchsorted(recoveries, ends, "right")
        spans += [(starts[kept], ends[kept])] if kept.any() else []
    return spans


def _concatenate(intervals: Iterable[Intervals]) -> Intervals:
    starts, ends = zip(NO_INTERVALS, *intervals, strict=True)
    return np.concatenate(starts), np.concatenate(ends)


def _get_open_waits(run: RunView) -> pd.DataFrame:
    """Return the send and receive spans that lasted until the end of the run."""
    last = run.spans[~(run.spans["end"] < run.end - END_TOLERANCE)]
    return last[last["phase"].isin(("send", "recv"))]


def _is_transferring(run: RunView, since: float) -> bool:
    """Return whether the network has stayed busy from `since` until the end, as it does during a long transfer."""
    totals = drop_repeated_readings(run.links).groupby("time")["bytes"].sum()
    if len(totals) < 2 or run.spec.traffic or since >= totals.index[-1]:
        return False
    times, sent = totals.index.to_numpy(float), totals.to_numpy(float)
    recent_rate = (sent[-1] - np.interp(since, times, sent)) / (times[-1] - since)
    return bool(recent_rate > BUSY_NETWORK_RATIO * (sent[-1] - sent[0]) / (times[-1] - times[0]))


def _make_stall(run: RunView, since: float, waits: Iterable[_Wait]) -> Stall:
    """Create a stall that begins at `since` or, if that is later, when the first awaited node failed."""
    failed_hosts, peers = {failure.host for failure in run.failures}, [peer for wait in waits for peer in wait.peers]
    causes = [peer for peer in dict.fromkeys(peers) if get_host(peer) in failed_hosts] or _guess_causes(run, since)
    failure_times = [starts[ends >= since] for starts, ends in map(run.get_downtime, causes)]
    first = min(float(times[0]) if len(times) else since for times in failure_times)
    return Stall(max(float(since), first), tuple(causes))


def _guess_causes(run: RunView, since: float) -> list[str]:
    """Return the failed nodes that most probably caused a stall at `since`, if no node recorded it."""
    awaited = [*_get_open_waits(run)["peer"], *run.get_notes(PEER_LOST)["peer"]]
    nodes = {get_host(node): node for node in awaited if node}
    earlier = [failure for failure in run.failures if failure.time <= since + END_TOLERANCE] or run.failures[:1]
    down = [item for item in earlier if item.end > since or run.is_down_at_end(item.host)] or earlier[-1:]
    return list(dict.fromkeys(nodes.get(failure.host, failure.host) for failure in down))


def truncate_at_stalls(steps: pd.DataFrame, stalls: Mapping[RunKey, Stall]) -> pd.DataFrame:
    """End the score curve of each completely stalled run at its stall.

    Replicas are evaluated periodically, so the first evaluation after a stall shows their state at the stall.
    """
    times = {key: stall.time for key, stall in stalls.items() if not stall.is_partial}
    if not times or steps.empty:
        return steps
    limits = np.array([times.get(key, np.inf) for key in steps[RUN_KEY].itertuples(index=False, name=None)])
    clipped = steps.assign(time=np.minimum(steps["time"], limits), late=steps["time"] > limits)
    return clipped[~(clipped["late"] & clipped.duplicated([*RUN_KEY, "late"]))].drop(columns="late")
