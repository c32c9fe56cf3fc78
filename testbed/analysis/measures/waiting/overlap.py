"""Overlap of the workers' computation with their transfers to and from a server."""

from collections.abc import Mapping
from itertools import islice

import numpy as np

from testbed.analysis.measures.activity import WINDOW_ROUNDS, drop_control_messages, find_default_window
from testbed.analysis.measures.time_intervals import union_length
from testbed.record.results import Results
from testbed.spec.run import SAMPLES

MIN_OVERLAP = 0.5
"""Fraction of the transfer time with concurrent computation from which an algorithm counts as overlapping."""
MAX_BLOCKING_OVERLAP = 0.05
"""Fraction of the transfer time with concurrent computation up to which an algorithm counts as blocking."""
MAX_MEASURED_WORKERS = 40


def measure_overlap(run: Results) -> float | None:
    """Return the fraction of the workers' transfer time in a single run during which they also compute.

    Return None if the workers exchange models with each other, or with nobody.
    """
    ((key, spec),) = run.specs.items()
    messages = drop_control_messages(run.read_rows("messages", key)).dropna(subset=["arrived"])
    if (messages["source"].isin(spec.network.workers) & messages["target"].isin(spec.network.workers)).any():
        return None
    spans = run.read_rows("spans", key, "node", "phase", "start", "end")
    steps = spans[spans["phase"] == "compute"].dropna(subset=["end"])
    transfer_time = 0.0
    hidden_time = 0.0
    for worker, own_steps in islice(steps.groupby("node", observed=True), MAX_MEASURED_WORKERS):
        transfers = messages[(messages["source"] == worker) | (messages["target"] == worker)]
        transferring = union_length(transfers["sent"], transfers["arrived"])
        computing = union_length(own_steps["start"], own_steps["end"])
        busy = union_length(
            np.append(own_steps["start"], transfers["sent"]), np.append(own_steps["end"], transfers["arrived"])
        )
        transfer_time += transferring
        hidden_time += transferring + computing - busy
    return hidden_time / transfer_time if transfer_time else None


def select_overlap_pair(runs: Mapping[str, Results]) -> tuple[str, str] | None:
    """Return the labels of an overlapping and a blocking algorithm, or None if either kind is missing.

    Args:
        runs: One run of each algorithm, in order of preference. A blocking one that weights as FedAvg does is first.
    """
    overlaps = {label: overlap for label, run in runs.items() if (overlap := measure_overlap(run)) is not None}
    overlapping = [label for label, overlap in overlaps.items() if overlap >= MIN_OVERLAP]
    blocking = [label for label, overlap in overlaps.items() if overlap <= MAX_BLOCKING_OVERLAP]
    if not overlapping or not blocking:
        return None
    standard = [label for label in blocking if runs[label].traits[label].weighting == SAMPLES]
    return overlapping[0], (standard or blocking)[0]


def find_round_window(run: Results, end: float) -> tuple[float, float]:
    """Return `WINDOW_ROUNDS` rounds from the middle of a single run's first `end` seconds.

    If possible, the window starts and ends when the server sends a model to the same worker.
    """
    (spec,) = run.specs.values()
    messages = drop_control_messages(run.messages)
    downloads = messages[messages["target"].isin(spec.network.workers) & (messages["sent"] <= end)]
    start, stop = find_default_window(run.spans, run.messages, end)
    times = np.unique(downloads["sent"][downloads["target"] == downloads["target"].min()].to_numpy(float))
    boundaries = times[times <= stop][-WINDOW_ROUNDS - 1 :]
    if len(boundaries) > WINDOW_ROUNDS and boundaries[-1] - boundaries[0] <= 2 * (stop - start):
        return float(boundaries[0]), float(boundaries[-1])
    return (start, min(stop, end)) if start < end else (0.0, end)
