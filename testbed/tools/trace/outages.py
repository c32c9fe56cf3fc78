"""Trace events for failures: a slice per outage and an instant event per change of membership."""

from collections.abc import Iterator

import pandas as pd

from testbed.spec.note_names import NOT_RESTARTED, PEER_JOINED, PEER_LOST, REJOINED, RESTARTED, STALLED
from testbed.spec.run import RunSpec
from testbed.tools.trace.format import Tracks, format_event

MEMBERSHIP_NOTES = (PEER_LOST, PEER_JOINED, RESTARTED, NOT_RESTARTED, REJOINED, STALLED)


def emit_failure_events(run: RunSpec, notes: pd.DataFrame, tracks: Tracks) -> Iterator[str]:
    """Yield the events of a run with failures. Times in `notes` must be integer microseconds."""
    pid = tracks.get_pid("failures")
    failed = {failure.host for failure in run.failures}
    threads = {host: tracks.add_thread(pid, f"{host} outages") for host in run.network.hosts if host in failed}
    for failure in run.failures:
        start, end = (round(1e6 * min(time, run.horizon.time)) for time in (failure.time, failure.end))
        yield format_event("X", failure.kind, pid, tid=threads[failure.host], ts=start, dur=end - start, cat="outage")
    events = notes[notes["name"].isin(MEMBERSHIP_NOTES)]
    if len(events):
        tid = tracks.add_thread(pid, "membership")
        for time, node, name, peer in events[["time", "node", "name", "peer"]].itertuples(index=False, name=None):
            title = f"{node}: {name} {peer}".rstrip()
            yield format_event("i", title, pid, tid=tid, ts=time, s="t", cat="membership", args={"peer": peer or None})
