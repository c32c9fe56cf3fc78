"""Breakdown of worker time into compute, transfer and wait phases.

Overlapping activities are counted once: an algorithm that fully overlaps communication with computation shows 100%
compute.
"""

from __future__ import annotations

from collections.abc import Mapping

import pandas as pd

from testbed.analysis.measures.curves import RUN_KEY
from testbed.analysis.measures.time_intervals import union_length

PHASES = ("compute", "transfer", "wait")
EndTimes = Mapping[tuple[str, int], float]
"""End time of each run in seconds, keyed by algorithm and seed."""
NO_END_TIMES: EndTimes = {}


def compute_worker_phases(
    spans: pd.DataFrame, messages: pd.DataFrame, horizon: float, ends: EndTimes = NO_END_TIMES
) -> pd.DataFrame:
    """Return the fraction of each worker's time per phase, with columns algorithm, seed, node and `PHASES`.

    A run lasts until its entry in `ends`, or else until the horizon. Open spans and undelivered messages extend to the
    end of the run.

    Any node with a compute span is a worker. It is in the transfer phase while it is idle with an incoming or outgoing
    message in flight, and in the wait phase while it is otherwise idle.
    """
    by_run = dict(iter(messages.groupby(RUN_KEY)))
    rows = []
    for (*run, worker), steps in spans[spans["phase"] == "compute"].groupby([*RUN_KEY, "node"]):
        end = ends.get((str(run[0]), int(str(run[1]))), horizon)
        run_messages = by_run.get(tuple(run), messages.iloc[:0])
        transfers = run_messages[(run_messages["source"] == worker) | (run_messages["target"] == worker)]
        starts, stops = steps["start"], steps["end"].fillna(end).clip(upper=end)
        arrivals = transfers["arrived"].fillna(end).clip(upper=end)
        compute = union_length(starts, stops)
        busy = union_length(pd.concat([starts, transfers["sent"]]), pd.concat([stops, arrivals]))
        seconds = (compute, max(0.0, busy - compute), max(0.0, end - busy))  # clamp rounding errors
        rows.append([*run, worker, *(duration / end for duration in seconds)])
    return pd.DataFrame(rows, columns=[*RUN_KEY, "node", *PHASES])


def compute_mean_phases(
    spans: pd.DataFrame, messages: pd.DataFrame, horizon: float, ends: EndTimes = NO_END_TIMES
) -> dict[str, float] | None:
    """Return the mean fraction of time per phase over workers and runs, or None if there are no compute spans."""
    fractions = compute_worker_phases(spans, messages, horizon, ends)
    return None if fractions.empty else {phase: float(fractions[phase].mean()) for phase in PHASES}
