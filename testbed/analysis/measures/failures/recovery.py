"""Detection and recovery times of each outage."""

import math
from functools import cached_property

import numpy as np
import pandas as pd

from testbed.analysis.measures.activity import drop_control_messages, find_default_window
from testbed.analysis.measures.curves import RUN_KEY
from testbed.analysis.measures.failures.outages import RunView, get_host, iter_runs
from testbed.analysis.measures.failures.stalls import Stall, find_stall
from testbed.analysis.measures.network_bytes import get_hosts
from testbed.analysis.measures.time_intervals import FloatArray
from testbed.record.results import Results
from testbed.spec.note_names import PEER_LOST, REJOINED
from testbed.spec.run import PAUSE, Failure

COLUMNS = ("host", "kind", "start", "end", "detection", "recovery", "rejoin")
_MODEL_COLUMNS = ("source", "target", "created", "arrived", "used", "from_server", "to_server")


def build_outage_frame(results: Results) -> pd.DataFrame:
    """Return one row per outage of each finished run.

    Args:
        results: Runs of the experiment.

    Returns:
        The columns `algorithm`, `seed`, `host`, `kind`, `start` and `end` (infinite if permanent), and three durations
            in seconds, which are NaN if the event did not occur before the run ended.

        * `detection`: from `start` until the first node learned of the failure.
        * `recovery`: from `start` until the next update of the survivors was accepted. Infinite if the run stalled.
        * `rejoin`: from `end` until the restarted worker held a model again.
    """
    rows = [(*run.key, *row) for run in iter_runs(results) for row in list_outages(run, find_stall(run))]
    return pd.DataFrame(rows, columns=[*RUN_KEY, *COLUMNS]).astype(dict.fromkeys(COLUMNS[2:], float))


def find_timeline_end(run: Results, horizon: float) -> float:
    """Return the time at which a single run's timeline ends. Programs may exit long before the horizon."""
    is_program = any(spec.algorithm.programs for spec in run.specs.values())
    return min(horizon, float(run.notes["time"].max())) if is_program and len(run.notes) else horizon


def find_timeline_window(run: Results, horizon: float) -> tuple[float, float]:
    """Return a single run's default window: around its stall, else around its first outage, else in its middle.

    Timing-only programs take few steps, of many spans each, so all of them are shown.
    """
    if any(spec.algorithm.is_timing_only for spec in run.specs.values()):
        return 0.0, horizon
    if (view := next(iter_runs(run), None)) is None:
        return find_default_window(run.spans, run.messages, horizon)
    stall, first = find_stall(view), view.failures[0]
    event = stall.time if stall else first.time or (first.end if first.end < horizon else horizon / 2)
    spans, messages = run.spans[run.spans["start"] < event], run.messages[run.messages["sent"] < event]
    start = find_default_window(spans, messages, 2 * event)[0]  # a few rounds earlier
    margin = max(event - start, horizon / 1000)
    _, _, _, _, _, recovery, rejoin = list_outages(view, stall)[0]
    delay = 0.0 if stall else next((time for time in (recovery, rejoin) if math.isfinite(time)), 0.0)
    return max(0.0, event - margin), min(horizon, event + delay + 2 * margin)


def list_outages(run: RunView, stall: Stall | None) -> list[tuple[str, str, float, float, float, float, float]]:
    """Return the `COLUMNS` of each outage of a run."""
    progress = _Progress(run)
    losses, rejoins = run.get_notes(PEER_LOST), run.get_notes(REJOINED)
    lost_hosts, rejoined_hosts = get_hosts(losses["peer"]), get_hosts(rejoins["node"])
    rows = []
    for host in dict.fromkeys(failure.host for failure in run.failures):
        failures = [failure for failure in run.failures if failure.host == host]
        lost = losses["time"][lost_hosts == host].to_numpy(float)
        rejoined = rejoins["time"][rejoined_hosts == host].to_numpy(float)
        if run.spec.algorithm.programs and host in run.compute_spans:
            rejoined = run.compute_spans[host][0]
        for failure, limit in zip(failures, [*(item.time for item in failures[1:]), math.inf], strict=True):
            start, end = failure.time, failure.end
            is_late_join = start == 0 and end < math.inf
            recovery = math.nan if is_late_join else progress.find_next(failure) - start
            if _is_fatal(failure, stall, recovery, is_last=limit > (stall.time if stall else 0)):
                recovery = math.inf
            rejoin = math.nan if failure.kind == PAUSE else _find_first(rejoined, end, limit) - end
            rows.append((host, failure.kind, start, end, _find_first(lost, start, limit) - start, recovery, rejoin))
    return sorted(rows, key=lambda row: row[2])


def _is_fatal(failure: Failure, stall: Stall | None, recovery: float, is_last: bool) -> bool:
    """Return whether the run never recovered from a failure, given whether it is its host's last before the stall."""
    if stall is None or stall.is_partial or failure.time > stall.time:
        return False
    is_cause = is_last and any(get_host(node) == failure.host for node in stall.waiting_for)
    return is_cause or (math.isnan(recovery) and failure.time > 0)


def _find_first(times: FloatArray, start: float, limit: float = math.inf) -> float:
    """Return the first of the sorted `times` in [`start`, `limit`), or NaN."""
    index = np.searchsorted(times, start)
    return float(times[index]) if index < len(times) and times[index] < limit else math.nan


class _Progress:
    """The times at which the survivors of a failure made progress."""

    def __init__(self, run: RunView) -> None:
        self._run = run
        accepted = run.accepted
        self._accepted_at = accepted["time"].to_numpy(float)
        self._rounds = accepted.groupby(["node", "value"]).ngroup().to_numpy()
        self._contributors = get_hosts(accepted["peer"]).to_numpy()
        self._acceptors = get_hosts(accepted["node"]).to_numpy()

    def find_next(self, failure: Failure) -> float:
        """Return the time of the first progress after a failure, or NaN if there is none."""
        if self._run.spec.algorithm.programs:
            return _find_first(np.sort(self._run.metrics["time"].to_numpy(float)), failure.time)
        if len(self._accepted_at):
            return self._find_next_update(failure)
        return self._find_next_model(failure)

    @cached_property
    def _models(self) -> dict[str, np.ndarray]:
        return {str(name): column.to_numpy() for name, column in _list_models(self._run).items()}

    def _find_next_model(self, failure: Failure) -> float:
        """Return the time at which a survivor first computed after receiving a model made after the failure."""
        source, target, created, arrived, used, from_server, to_server = (self._models[name] for name in _MODEL_COLUMNS)
        involves_host = (source == failure.host) | (target == failure.host)
        is_new = (created >= failure.time) & (~involves_host | (created >= failure.end))
        if len(uploads := arrived[to_server & (source == failure.host) & (created < failure.time)]):
            # Skip the server's model that includes the failed worker's last update.
            next_model = created[from_server & (created >= uploads.max())].min(initial=math.inf)
            is_new &= ~(from_server & (created == next_model) & (created < failure.end))
        return float(np.fmin.reduce(used[is_new], initial=math.nan))

    def _find_next_update(self, failure: Failure) -> float:
        """Skip rounds that complete with an update from before the failure, because the failure delays the next one."""
        times = self._accepted_at
        involves_host = (self._contributors == failure.host) | (self._acceptors == failure.host)
        skipped = self._rounds[involves_host & (times >= failure.time) & (times < failure.end)]
        return _find_first(times[~np.isin(self._rounds, skipped)], failure.time)


def _list_models(run: RunView) -> pd.DataFrame:
    """Return the delivered models with `_MODEL_COLUMNS`.

    `source` and `target` are hosts, and `used` is the start of the receiver's next computation. `created` is the send
    time or, since a server sends a version again to restarted workers, the time at which it first sent that version.
    """
    models, workers = drop_control_messages(run.read_messages()), run.spec.network.workers
    used, arrived = np.full(len(models), np.nan), models["arrived"].to_numpy(float)
    for worker, rows in models.groupby("target", observed=True).indices.items():
        if spans := run.compute_spans.get(str(worker)):
            used[rows] = np.append(spans[0], np.nan)[np.searchsorted(spans[0], arrived[rows])]
    from_server, to_server = (~models[end].isin(workers) for end in ("source", "target"))
    first_sent = models.groupby(["source", "tag", "version"], observed=True)["sent"].transform("min")
    created = first_sent.where(from_server & (models["version"].max() > 0), models["sent"])
    hosts = {end: get_hosts(models[end]) for end in ("source", "target")}
    columns = models.assign(created=created, used=used, from_server=from_server, to_server=to_server, **hosts)
    return columns[list(_MODEL_COLUMNS)]
