"""The spread of the workers' own models around their mean: both scores, the worst one, the consensus distance."""

from __future__ import annotations

import math
from dataclasses import dataclass
from statistics import median

import pandas as pd

from testbed.analysis.measures.curves import RUN, score_steps, time_to_target
from testbed.record.tables import MEAN
from testbed.spec.horizon import SCORES, Horizon
from testbed.spec.metric import ACCURACY, METRICS, Metric


@dataclass(frozen=True)
class Replicas:
    """The workers' models at the last time they were evaluated one by one; means over seeds."""

    worst: float
    """score of the worst worker's own model."""
    distance: float
    """the consensus distance: the root of the mean square of the replicas' distances from their mean."""


def replicas_at_the_end(metrics: pd.DataFrame, metric: Metric = ACCURACY) -> Replicas | None:
    """Summarise one algorithm's runs; None where workers keep no models of their own."""
    replicas = metrics[metrics["distance"].notna()]
    one_by_one = replicas[replicas["node"] != MEAN][[*RUN, "time"]].drop_duplicates()
    replicas = replicas.merge(one_by_one, on=[*RUN, "time"])
    if replicas.empty:
        return None
    last = replicas[replicas["time"] == replicas.groupby(RUN)["time"].transform("max")]
    means = last["node"] == MEAN
    scores = last.assign(score=metric.of(last).fillna(metric.if_missing))[~means].groupby(RUN)["score"]
    worst = scores.min() if metric.rises else scores.max()
    return Replicas(float(worst.mean()), float(last["distance"][means].mean()))


@dataclass(frozen=True)
class ScoreOutcome:
    """The result of a decentralised method under one of the two scores."""

    time: float
    """The median time to target in seconds; infinite if the runs ended before they reached it."""
    final: float
    """The mean final score."""


def compare_scores(metrics: pd.DataFrame, horizon: Horizon) -> dict[str, ScoreOutcome]:
    """Return one algorithm's outcome for each key of `SCORES`; empty if no worker's own model was evaluated."""
    if not (metrics["distance"].notna() & (metrics["node"] != MEAN)).any():
        return {}
    metric, outcomes = METRICS[horizon.metric], {}
    for score in SCORES:
        steps = score_steps(metrics, horizon.time, metric, score)
        runs = time_to_target(steps, horizon.target, horizon.time, metric, horizon.sustain)
        time = median(runs["time"].where(runs["reached"], math.inf))
        outcomes[score] = ScoreOutcome(float(time), float(steps.groupby(RUN)["score"].last().mean()))
    return outcomes
