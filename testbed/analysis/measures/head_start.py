"""The time that a run loses because its workers download the initial model before their first step.

Users' algorithms choose their own tags, so a download is recognised by its timing: it is a vector that no step can have
influenced. Activations, and the models that workers get in a later round or turn, follow from a step.
"""

import math
from collections.abc import Mapping

import numpy as np
import pandas as pd

from testbed.analysis.bottleneck.transfer_limits import MAX_CONTROL_BYTES
from testbed.analysis.measures.failures.outages import RunView, get_host
from testbed.analysis.measures.time_intervals import union_length


def measure_download_delay(run: RunView, end: float) -> float | None:
    """Return the seconds by which downloads delay the first `end` seconds of training; None if there is no download."""
    first_steps = {worker: float(starts[0]) for worker, (starts, _) in run.compute_spans.items()}
    if not any(first_steps.values()):
        return None
    sizes = run.messages["bytes"]
    vectors = run.messages[sizes > min(MAX_CONTROL_BYTES, sizes.max() / 2)]  # a tiny model is no control message
    is_initial = _mark_initial(vectors, first_steps)
    waits = _measure_waits(run, vectors[is_initial], first_steps)
    if not waits:
        return None

    trained = vectors[~is_initial]
    updates = trained.groupby("source")["arrived"].min().reindex(list(waits))
    first_reply = trained["sent"][trained["target"].isin(first_steps)].min()
    steps = [run.compute_spans[worker][0].searchsorted(end) for worker in waits]
    gathers_all = not (updates > first_reply).any()
    # In an all-reduce, workers send to each other before the last one is ready, but none gets ahead.
    keeps_in_step = max(steps) - min(steps) <= 1 and not run.spec.algorithm.traits.has_stale_updates
    if updates.notna().all() and (gathers_all or keeps_in_step):
        # The first round waits for every worker, so a slow worker can hide the download of another.
        return float(updates.max() - (updates - pd.Series(waits)).max())
    # Otherwise, each worker's wait counts in proportion to the steps that it contributes.
    if not any(steps):
        return 0.0
    return float(np.average(list(waits.values()), weights=steps))


def _mark_initial(vectors: pd.DataFrame, first_steps: Mapping[str, float]) -> np.ndarray:
    """Mark the vectors whose sender had neither started a step nor received the result of one."""
    is_initial = np.zeros(len(vectors), bool)
    trained_since = dict(first_steps)
    last_start = max(first_steps.values())
    rows = vectors[["source", "target", "sent", "arrived"]].reset_index(drop=True)
    rows = rows[rows["sent"] <= last_start].dropna().sort_values(["sent", "arrived"], kind="stable")
    for index, source, target, sent, arrived in rows.itertuples(name=None):
        since = trained_since.get(source, math.inf)
        # A worker may pass the model on at the instant at which it starts its own first step.
        if sent < since or sent == since == first_steps.get(source):
            is_initial[index] = True
        else:
            trained_since[target] = min(arrived, trained_since.get(target, math.inf))
    return is_initial


def _measure_waits(run: RunView, initial: pd.DataFrame, first_steps: Mapping[str, float]) -> dict[str, float]:
    """Return the seconds for which each worker that downloads the initial model waits for it."""
    downloads = initial[initial["arrived"] <= initial["target"].map(first_steps).astype(float)]
    first_sends = initial.groupby("source")["sent"].min().to_dict()
    waits = {}
    for name, arrivals in downloads.groupby("target")["arrived"]:
        worker = str(name)
        arrived = arrivals.max()
        if first_sends.get(worker, math.inf) < arrivals.min():  # an exchange, such as a probe of the bandwidth
            continue
        if any(failure.host == get_host(worker) and failure.time <= arrived for failure in run.failures):
            continue  # a worker that joins late needs a model in every algorithm
        # The wait includes relays, and the downloads that the sender serves first. It excludes a sleep.
        earlier = initial[initial["arrived"] <= arrived]
        waits[worker] = union_length(earlier["sent"], earlier["arrived"])
    return waits
