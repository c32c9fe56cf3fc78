"""Per-algorithm statistics on outages, stalls, lost work and ignored workers."""

import math
from collections import defaultdict
from collections.abc import Iterable, Mapping
from dataclasses import dataclass, field
from statistics import median

import pandas as pd

from testbed.analysis.measures.failures.contributions import (
    compute_lost_work,
    compute_shares,
    compute_shares_after_outages,
    list_counted_runs,
)
from testbed.analysis.measures.failures.outages import RunView, iter_runs
from testbed.analysis.measures.failures.recovery import COLUMNS, list_outages
from testbed.analysis.measures.failures.stalls import Stall, find_stall
from testbed.record.results import Results
from testbed.spec.note_names import FROM_SCRATCH, NOT_RESTARTED, TASK_ENDED, TIMEOUT_RAISED
from testbed.spec.run import Failure


@dataclass(frozen=True)
class IgnoredWorkers:
    """Live workers that contributed almost none of the accepted updates of a run."""

    workers: tuple[str, ...]
    share: float
    """Their combined fraction of the accepted updates."""
    num_workers: int
    """Number of workers in the run."""
    since: float = 0.0
    """Time from which the updates are counted."""


@dataclass(frozen=True)
class Incidents:
    """The events in an algorithm's runs that require a warning."""

    num_seeds: int = 0
    """Number of finished runs."""
    stalls: dict[int, Stall] = field(default_factory=dict)
    """Runs that stalled completely, by seed."""
    partial_stalls: dict[int, Stall] = field(default_factory=dict)
    """Runs in which only some nodes stalled, by seed."""
    ignored: dict[int, IgnoredWorkers] = field(default_factory=dict)
    """Ignored workers, by seed."""
    not_restarted: dict[int, tuple[str, ...]] = field(default_factory=dict)
    """Nodes that stayed down after their host recovered, by seed."""
    from_scratch: dict[int, float] = field(default_factory=dict)
    """Time at which a worker first restarted from the initial model because no peer had a model, by seed."""
    ended_tasks: dict[int, tuple[str, ...]] = field(default_factory=dict)
    """Nodes of a custom algorithm on which a `PeerLostError` ended a background task, by seed."""
    timeouts: dict[int, float] = field(default_factory=dict)
    """Value to which an all-reduce group raised its timeout, by seed."""
    divergences: dict[int, float] = field(default_factory=dict)
    """Time at which a loss or the model stopped being finite, by seed."""
    worker_failures: dict[int, Failure] = field(default_factory=dict, metadata={"omit_default": True})
    """The first outage of a reference's only worker, by seed."""


@dataclass(frozen=True)
class OutageStats:
    """The effect of outages on an algorithm. Values are NaN if no run provides them."""

    num_outages: float
    """Mean number of outages per run."""
    recovery: float
    """Median recovery time in seconds, over all outages of all seeds; infinite if most were never overcome."""
    max_recovery: float
    rejoin: float
    """Median seconds from a restart until the worker held a model again."""
    lost_work: float
    """Mean compute seconds per run whose result was never used."""
    lost_fraction: float
    """Lost work as a fraction of all compute time."""
    min_share: float
    """The smallest fraction of the accepted updates that a worker contributed, averaged over seeds."""


def find_incidents(results: Results) -> dict[str, Incidents]:
    """Return the incidents of each algorithm that has any."""
    keys = {key for key, run in results.specs.items() if run.failures} | list_counted_runs(results)
    divergences = results.divergences
    incidents: dict[str, Incidents] = {}
    for run in iter_runs(results, keys | divergences.keys()):
        (label, seed), stall = run.key, find_stall(run)
        entry = incidents.setdefault(label, Incidents(int((results.done["algorithm"] == label).sum())))
        if run.key in divergences:
            entry.divergences[seed] = divergences[run.key]
        if run.spec.pooling_worker:  # it waits for nobody, and the other workers have no part in it
            if run.failures:
                entry.worker_failures[seed] = run.failures[0]
            continue
        if stall:
            (entry.partial_stalls if stall.is_partial else entry.stalls)[seed] = stall
        since, shares = 0.0, compute_shares(run, stall)
        if run.failures and not shares["ignored"].any():
            since, shares = compute_shares_after_outages(run)
        if len(ignored := shares[shares["ignored"]]):
            share = float(ignored["share"].sum())
            entry.ignored[seed] = IgnoredWorkers(tuple(ignored.index), share, len(shares), since)
        _add_noted_incidents(entry, run)
    return {label: entry for label, entry in incidents.items() if entry != Incidents(entry.num_seeds)}


def _add_noted_incidents(entry: Incidents, run: RunView) -> None:
    seed = run.key[1]
    if nodes := tuple(run.get_notes(NOT_RESTARTED)["node"].unique()):
        entry.not_restarted[seed] = nodes
    if run.spec.algorithm.file and (nodes := tuple(run.get_notes(TASK_ENDED)["node"].unique())):
        entry.ended_tasks[seed] = nodes
    if len(timeouts := run.get_notes(TIMEOUT_RAISED)):
        entry.timeouts[seed] = float(timeouts["value"].max())
    first_step = min((ends[0] for _, ends in run.compute_spans.values() if len(ends)), default=math.inf)
    if restarts := [time for time in run.get_notes(FROM_SCRATCH)["time"] if time > first_step]:
        entry.from_scratch[seed] = float(min(restarts))


def summarise_outages(results: Results, incidents: Mapping[str, Incidents]) -> dict[str, OutageStats]:
    """Return the statistics of each algorithm, or an empty dict if no host failed in any run."""
    affected = {run.key[0] for run in iter_runs(results) if not run.spec.pooling_worker}
    outages, workers = defaultdict[str, list[tuple[object, ...]]](list), defaultdict[str, list[pd.DataFrame]](list)
    for run in iter_runs(results, [key for key in results.specs if key[0] in affected]):
        label, stall = run.key[0], _get_stall(run, incidents)
        outages[label] += list_outages(run, stall)
        workers[label].append(compute_shares(run, stall).join(compute_lost_work(run, stall)))
    return {label: _aggregate(pd.DataFrame(outages[label], columns=COLUMNS), runs) for label, runs in workers.items()}


def _get_stall(run: RunView, incidents: Mapping[str, Incidents]) -> Stall | None:
    entry = incidents.get(run.key[0], Incidents())
    return entry.stalls.get(run.key[1]) or entry.partial_stalls.get(run.key[1])


def _aggregate(outages: pd.DataFrame, runs: list[pd.DataFrame]) -> OutageStats:
    workers = pd.concat(runs)
    lost, compute = float(workers["lost_work"].sum(min_count=1)), float(workers["compute"].sum())
    return OutageStats(
        num_outages=len(outages) / len(runs),
        recovery=_median(outages["recovery"]),
        max_recovery=float(outages["recovery"].max()),
        rejoin=_median(outages["rejoin"]),
        lost_work=lost / len(runs),
        lost_fraction=lost / compute if compute else math.nan,
        min_share=float(pd.Series([run["share"].min() for run in runs], dtype=float).mean()),
    )


def _median(values: Iterable[float]) -> float:
    known = [value for value in values if not math.isnan(value)]
    return median(known) if known else math.nan
