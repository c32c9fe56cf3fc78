"""Replica statistics for decentralised algorithms: scoring modes, worst replica and consensus distance."""

import math
from collections.abc import Mapping
from dataclasses import dataclass, field
from statistics import median

import pandas as pd

from testbed.analysis.measures.curves import RUN_KEY, compute_lower_bounds, compute_scores, compute_time_to_target
from testbed.analysis.measures.inference.speedup import round_time_bound
from testbed.record.tables import MEAN
from testbed.spec.horizon import SCORES, Horizon
from testbed.spec.metric import ACCURACY, METRICS, PERSONAL, Metric


@dataclass(frozen=True)
class ReplicaStats:
    """Replica statistics at the last per-worker evaluation, averaged over seeds."""

    worst: float
    """Score of the worst replica."""
    distance: float
    """Consensus distance: the RMS distance of the replicas from their mean."""


def summarise_replicas(metrics: pd.DataFrame, metric: Metric = ACCURACY) -> ReplicaStats | None:
    """Summarise the final replicas of an algorithm's runs, or return None if workers have no replicas."""
    replicas = metrics[metrics["distance"].notna()]
    eval_times = replicas[replicas["node"] != MEAN][[*RUN_KEY, "time"]].drop_duplicates()
    replicas = replicas.merge(eval_times, on=[*RUN_KEY, "time"])
    if replicas.empty or is_averaged_by_server(metrics):
        return None
    last = replicas[replicas["time"] == replicas.groupby(RUN_KEY)["time"].transform("max")]
    is_mean = last["node"] == MEAN
    scores = last.assign(score=metric.extract(last).fillna(metric.worst_value))[~is_mean].groupby(RUN_KEY)["score"]
    worst = scores.min() if metric.higher_is_better else scores.max()
    return ReplicaStats(float(worst.mean()), float(last["distance"][is_mean].mean()))


def is_averaged_by_server(metrics: pd.DataFrame) -> bool:
    """Return whether an algorithm's server supplied the average. Only a mean of replicas has a consensus distance."""
    means = metrics[metrics["node"] == MEAN]
    return not means.empty and bool(means["distance"].isna().all())


@dataclass(frozen=True)
class ScoreOutcome:
    """Result of an algorithm under one of its two scores: that of the average, or that of the models that are held."""

    time: float
    """The median time to target in seconds; infinite if the runs ended before reaching the target."""
    final: float
    """The mean final score."""
    bound: float | None = None
    """Lower bound in seconds on an infinite `time`. None if no run was censored, and in older summaries."""
    has_server: bool = False
    """Whether the model that is held is a server's, rather than one for each worker."""
    last_miss: float | None = field(default=None, compare=False, metadata={"omit_default": True})
    """The median time of the evaluation before a finite `time`. None if it is unknown."""

    def lags(self, time: float) -> bool:
        """Return whether this score is known to reach the target after `time`. It may be evaluated less often."""
        return self.time > time and (self.last_miss is None or self.last_miss >= time)


def compare_scores(metrics: pd.DataFrame, horizon: Horizon, ends: Mapping[int, float] = {}) -> dict[str, ScoreOutcome]:
    """Return an algorithm's outcome for each mode in `SCORES`, or an empty dict if it has only one model.

    `CONSENSUS` is the average of the workers' models. `WORKERS` is the models that are held, which may be a server's.
    `ends` has the end time of each seed that stopped before the horizon.
    """
    if horizon.metric == PERSONAL.name:  # it never scores an averaged model
        return {}
    if not (metrics["distance"].notna() & (metrics["node"] != MEAN)).any():
        return {}
    metric, outcomes = METRICS[horizon.metric], {}
    for score in SCORES:
        steps = compute_scores(metrics, horizon.time, metric, score)
        runs = compute_time_to_target(steps, horizon.target, horizon.time, metric, horizon.sustain)
        time = median(runs["time"].where(runs["reached"], math.inf))
        missed = {seed: ends.get(seed, horizon.time) for seed in runs["seed"][~runs["reached"]]}
        bounds = compute_lower_bounds(steps, missed, horizon.target, metric)
        bound = median([*runs["time"][runs["reached"]], *bounds.values()])
        final = steps.groupby(RUN_KEY)["score"].last().mean()
        rounded_bound = round_time_bound(bound) if bounds else None
        last_miss = _find_last_miss(steps, runs) if math.isfinite(time) else None
        has_server = is_averaged_by_server(metrics)
        outcomes[score] = ScoreOutcome(float(time), float(final), rounded_bound, has_server, last_miss)
    return outcomes


def _find_last_miss(steps: pd.DataFrame, runs: pd.DataFrame) -> float:
    """Return the median time of the last evaluation before each seed reached the target."""
    crossings = runs["time"].where(runs["reached"], math.inf).set_axis(runs["seed"])
    earlier = steps[steps["time"] < steps["seed"].map(crossings)]
    times = earlier.groupby("seed")["time"].max().reindex(crossings.index, fill_value=0.0)
    return float(median(times.where(crossings < math.inf, math.inf)))
