"""What each run needed to reach a target: seconds, bytes, rounds, samples, energy."""

from __future__ import annotations

import math
from collections.abc import Sequence

import numpy as np
import pandas as pd

from testbed.analysis.measures.curves import RUN, deciding_steps, reject_harder_targets, sent_until, time_to_target
from testbed.analysis.measures.energy import energy_until
from testbed.analysis.measures.epochs import epoch_seconds
from testbed.analysis.measures.network_bytes import crossing
from testbed.record.results import Results
from testbed.spec.metric import ACCURACY, METRICS, Metric

QUANTITIES = ("time", "bytes", "rounds", "samples")
EPOCH = "epoch"
"""A further quantity, where the size of the data is recorded: seconds per epoch, which do not depend on the target."""
ENERGY = "energy"
"""A further quantity, where it is known what devices use."""


def quantities(results: Results) -> tuple[str, ...]:
    """Return the names of all quantities that these results have."""
    return (*QUANTITIES, *[EPOCH] * (not results.classes.empty), *[ENERGY] * bool(results.power))


def milestones(results: Results, targets: Sequence[float] = (), steps: pd.DataFrame | None = None) -> pd.DataFrame:
    """Return a row for every finished run and target: algorithm, seed, target, and its `quantities`.

    `targets` are values of the metric of the experiment's own target (shares in 0 to 1), which is the default. Where a
    target was never reached, all but `epoch` are infinite. `bytes` are those of all messages that had been sent over
    the network by then, `rounds` are as the algorithm counts them, `samples` are those that all workers had processed,
    and `energy` is in joules. `steps` are those of `score_steps`, if they are known already.
    ValueError where runs ended before they could reach a target.
    """
    columns = [*RUN, "target", *quantities(results)]
    if not results.specs:
        return pd.DataFrame(columns=columns)
    reject_harder_targets(results, targets)
    horizon = next(iter(results.specs.values())).horizon
    metric = METRICS[horizon.metric]
    steps = deciding_steps(results) if steps is None else steps
    paces, evaluated = epoch_seconds(results), dict(iter(results.metrics.groupby(RUN)))
    messages = crossing(results)
    sent = dict.fromkeys(results.messages.groupby(RUN).groups, messages.iloc[:0]) | dict(iter(messages.groupby(RUN)))
    rows = []
    for target in targets or [horizon.target]:
        times = run_times(results, steps, target, horizon.time, metric)
        for label, seed, time, reached in times[[*RUN, "time", "reached"]].itertuples(index=False, name=None):
            run = label, seed
            taken = _taken(evaluated[run], sent.get(run), time) if reached else {}
            if reached and results.power:
                taken[ENERGY] = float(energy_until(results, label, seed, [time])[0])
            taken[EPOCH] = paces.get(run, math.inf)
            rows.append([*run, target, *(taken.get(quantity, math.inf) for quantity in quantities(results))])
    return pd.DataFrame(rows, columns=columns)


def run_times(
    results: Results, steps: pd.DataFrame, target: float, horizon: float, metric: Metric = ACCURACY
) -> pd.DataFrame:
    """Return `time_to_target` of every finished run, including those without an evaluated snapshot."""
    sustain = results.horizon.sustain if results.specs else 1
    times = results.done[RUN].merge(time_to_target(steps, target, horizon, metric, sustain), on=RUN, how="left")
    return times.assign(time=times["time"].fillna(horizon), reached=times["reached"].eq(True))


def _taken(metrics: pd.DataFrame, messages: pd.DataFrame | None, time: float) -> dict[str, float]:
    """Return what one run has taken until a moment, by quantity; it may have recorded no messages."""
    until = metrics[metrics["time"] <= time]
    sent = math.nan if messages is None else float(sent_until(messages, np.array([time]))[0])
    samples = float(until["samples"].max())
    if time and not samples:  # programs need not print them
        samples = math.inf
    return dict(zip(QUANTITIES, (time, sent, float(until["version"].max()), samples), strict=True))
