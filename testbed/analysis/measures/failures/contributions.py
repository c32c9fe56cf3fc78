"""Each worker's share of the accepted updates, and compute time whose result was never used."""

import math
from collections.abc import Collection

import numpy as np
import pandas as pd

from testbed.analysis.measures.activity import drop_control_messages
from testbed.analysis.measures.curves import RUN_KEY
from testbed.analysis.measures.epochs import RunKey
from testbed.analysis.measures.failures.outages import STALENESS, RunView, iter_runs
from testbed.analysis.measures.failures.stalls import Stall, find_stall
from testbed.analysis.measures.time_intervals import NO_INTERVALS, compute_coverage, compute_coverage_outside
from testbed.record.results import Results
from testbed.spec.note_names import ACCEPTED
from testbed.spec.run import PAUSE

COLUMNS = ("worker", "uptime", "accepted", "share", "ignored", "compute", "lost_work")
IGNORED_RATIO = 0.1
"""Fraction of an equal share below which a worker counts as ignored."""
MIN_EXPECTED = 20
"""Number of updates in an equal share above which uniform sampling leaves a worker ignored with probability < 1e-6."""
MIN_ATTEMPTS = 5
"""Number of updates that a worker must have been able to contribute, if an equal share is below `MIN_EXPECTED`."""
MIN_MATCHED = 0.9
"""Fraction of the accepted updates that must correspond to messages for dropped updates to be identified."""


def build_contribution_frame(results: Results) -> pd.DataFrame:
    """Return one row per worker of each finished run that has failures or records accepted updates.

    Args:
        results: Runs of the experiment.

    Returns:
        The columns `algorithm`, `seed` and `worker`, and the following.

        * `uptime`: seconds for which the worker was running.
        * `accepted`, `share`: number and fraction of the accepted updates. NaN if the algorithm does not record them.
        * `ignored`: whether the worker has less than a tenth of an equal share, allowing for outages and sampling.
        * `compute`, `lost_work`: seconds of computation in total, and seconds whose result was never used.
    """
    keys = {key for key, run in results.specs.items() if run.failures} | list_counted_runs(results)
    frames = []
    for run in iter_runs(results, keys):
        stall = find_stall(run)
        frame = compute_shares(run, stall).join(compute_lost_work(run, stall)).reset_index()
        frames.append(frame.assign(algorithm=run.key[0], seed=run.key[1])[[*RUN_KEY, *COLUMNS]])
    return pd.concat(frames, ignore_index=True) if frames else pd.DataFrame(columns=[*RUN_KEY, *COLUMNS])


def compute_mean_shares(results: Results) -> pd.DataFrame:
    """Return the mean share of each worker (column) under each algorithm (row) that records accepted updates."""
    shares: dict[str, list[pd.Series[float]]] = {}
    for run in iter_runs(results, list_counted_runs(results)):
        shares.setdefault(run.key[0], []).append(compute_shares(run, None)["share"])
    return pd.DataFrame({label: pd.concat(runs, axis=1).mean(axis=1) for label, runs in shares.items()}).T.dropna()


def list_counted_runs(results: Results, names: Collection[str] = (ACCEPTED, STALENESS)) -> set[RunKey]:
    """Return the runs that recorded accepted updates in notes with one of `names`."""
    counted = set()
    for key in results.list_noted(*names):
        notes = results.read_rows("notes", key, "name", "peer")
        if (notes["name"].isin(names) & (notes["peer"] != "")).any():
            counted.add(key)
    return counted


def compute_shares(run: RunView, stall: Stall | None) -> pd.DataFrame:
    """Return the columns `uptime`, `accepted`, `share` and `ignored`, indexed by worker."""
    workers = pd.Index(run.spec.network.workers, name="worker")
    times = np.array([run.end, run.end if stall is None or stall.is_partial else stall.time])
    uptime, active = np.array([times - compute_coverage(run.get_downtime(worker), times) for worker in workers]).T
    notes = run.accepted
    if notes["node"].nunique() > 1:  # count an update once even if several nodes accept it
        notes = notes[notes["node"] == notes.groupby(["peer", "value"])["node"].transform("first")]
    accepted = notes["peer"].value_counts().reindex(workers, fill_value=0).to_numpy(float)
    frame = pd.DataFrame({"uptime": uptime, "accepted": math.nan, "share": math.nan, "ignored": False}, workers)
    if not accepted.sum() or not active.sum():
        return frame
    equal_share = accepted.sum() * active / active.sum()
    ignored = accepted < IGNORED_RATIO * equal_share
    if (ignored & (equal_share < MIN_EXPECTED)).any():
        ignored &= (equal_share >= MIN_EXPECTED) | (_count_attempts(run, accepted) >= MIN_ATTEMPTS)
    return frame.assign(accepted=accepted, share=accepted / accepted.sum(), ignored=ignored)


def compute_shares_after_outages(run: RunView) -> tuple[float, pd.DataFrame]:
    """Return the time of the last failure or recovery, and `share` and `ignored` of the workers that are up after it.

    A restart shifts a worker's steps relative to the others', which can change who makes a quorum from then on.
    """
    since = max((time for item in run.failures for time in (item.time, item.end) if time < run.end), default=0.0)
    workers = [worker for worker in run.spec.network.workers if not run.is_down_at_end(worker)]
    accepted = run.accepted.loc[run.accepted["time"] > since, "peer"].value_counts().reindex(workers, fill_value=0)
    equal_share = accepted.sum() / max(len(workers), 1)
    ignored = (accepted < IGNORED_RATIO * equal_share) & (equal_share >= MIN_EXPECTED / 2)
    return since, pd.DataFrame({"share": accepted / max(accepted.sum(), 1), "ignored": ignored})


def _count_attempts(run: RunView, accepted: np.ndarray) -> np.ndarray:
    """Estimate the number of updates that each worker computed. A worker that is not sampled computes none."""
    spans = [run.compute_spans.get(worker, NO_INTERVALS) for worker in run.spec.network.workers]
    seconds = np.array([(ends - starts).sum() for starts, ends in spans])
    best_rate = np.divide(accepted, seconds, out=np.zeros_like(seconds), where=seconds > 0).max()
    attempts: np.ndarray = np.minimum([len(starts) for starts, _ in spans], np.round(seconds * best_rate))
    return attempts


def compute_lost_work(run: RunView, stall: Stall | None) -> pd.DataFrame:
    """Return the columns `compute` and `lost_work` in seconds, indexed by worker.

    Each computation belongs to the next update that its worker sends. It is lost if that update is dropped, if the
    worker crashes before sending it, or if the run stalls first. Work in progress at the end of a run is not lost.
    """
    stalled = stall is not None and not stall.is_partial
    updates = dict(iter(_classify_updates(run, stalled).groupby("source")))
    rows = []
    for worker in run.spec.network.workers:
        starts, ends = run.compute_spans.get(worker, NO_INTERVALS)
        crashes = [item.time for item in run.failures if item.host == worker and item.kind != PAUSE]
        sent = updates.get(worker)
        events = [] if sent is None else list(zip(sent["sent"], sent["dropped"], strict=True))
        is_stuck = stalled or (stall is not None and worker in stall.nodes)
        times, lost = zip(*sorted([*events, *((time, True) for time in crashes)]), (run.end, is_stuck), strict=True)
        edges = np.minimum([0.0, *times], run.end)
        seconds = np.diff(compute_coverage_outside(starts, ends, run.get_downtime(worker), edges)).clip(min=0)
        rows.append((seconds.sum(), math.nan if run.spec.algorithm.programs else seconds[np.array(lost, bool)].sum()))
    return pd.DataFrame(rows, pd.Index(run.spec.network.workers, name="worker"), ["compute", "lost_work"])


def find_dropped_spans(run: RunView, compute: pd.DataFrame) -> np.ndarray:
    """Return whether each compute span belongs to an update that was dropped. That is the next one of its worker."""
    dropped = np.zeros(len(compute), bool)
    for worker, updates in _classify_updates(run, stalled=False).groupby("source"):
        is_own = (compute["node"] == worker).to_numpy()
        following = updates["sent"].searchsorted(compute["start"][is_own], side="right")
        dropped[is_own] = np.append(updates["dropped"], False)[following]
    return dropped


def _classify_updates(run: RunView, stalled: bool) -> pd.DataFrame:
    """Return the updates that workers delivered, with columns source, sent and dropped."""
    messages = run.messages[run.messages["source"].isin(run.spec.network.workers)]
    accepted = run.get_notes(ACCEPTED).rename(columns={"peer": "source", "node": "target", "value": "version"})
    accepted = accepted.dropna(subset="version").astype({"version": "int64"})
    keys = ["source", "target", "version"]
    matches = accepted[[*keys, "time"]].merge(messages, on=keys)
    matches = matches[matches["arrived"] <= matches["time"]].sort_values("bytes").drop_duplicates(keys, keep="last")
    if accepted.empty or len(matches) < MIN_MATCHED * len(accepted.drop_duplicates(keys)):
        updates = drop_control_messages(messages).assign(dropped=False)
        if stalled:  # an update was never used if its receiver sent no model afterwards
            last_sent = drop_control_messages(run.messages).groupby("source")["sent"].max()
            updates["dropped"] = ~(last_sent.reindex(updates["target"]).to_numpy(float) >= updates["arrived"])
        return updates.groupby(["source", "sent"])["dropped"].all().reset_index()
    updates = messages[messages["tag"].isin(matches["tag"].unique())]
    is_accepted = pd.MultiIndex.from_frame(updates[keys]).isin(pd.MultiIndex.from_frame(accepted[keys]))
    rounds = ["target", "version"]
    is_closed = pd.MultiIndex.from_frame(updates[rounds]).isin(pd.MultiIndex.from_frame(accepted[rounds]))
    latest = accepted.groupby("target")[["time", "version"]].max().reindex(updates["target"]).to_numpy(float)
    is_overtaken = (latest[:, 0] >= updates["arrived"]) & (latest[:, 1] >= updates["version"])
    updates = updates.assign(dropped=~is_accepted & (is_closed | is_overtaken | stalled))
    return updates.groupby(["source", "sent"])["dropped"].all().reset_index()
