"""Scores over time: one curve per run, and one per algorithm over its seeds.

The score is the metric of the target, mostly accuracy. A run's score is a step function: it holds from one
evaluated snapshot to the next, and after the last. Where every worker keeps a replica, the run is scored as
`horizon.score` says. Where several other nodes submit models, the run's score is the mean over these nodes, so that
many nodes do not get many chances at the target. The initial model, which one node publishes for all, counts as every
node's until it publishes its own.
"""

from __future__ import annotations

import math
from collections.abc import Sequence

import numpy as np
import numpy.typing as npt
import pandas as pd

from testbed.record.results import Results
from testbed.record.tables import MEAN
from testbed.spec.horizon import CONSENSUS, WORKERS
from testbed.spec.metric import ACCURACY, METRICS, Metric

EXACT = 1e-9
"""Slack on scores: far below one test sample, far above a rounding error of their mean."""

RUN = ["algorithm", "seed"]


def score_steps(
    metrics: pd.DataFrame, horizon: float = math.inf, metric: Metric = ACCURACY, score: str = CONSENSUS
) -> pd.DataFrame:
    """Return every run's step function: columns algorithm, seed, time, score.

    One row per time at which a snapshot was evaluated, in the order of time, up to `horizon` seconds.
    A NaN score counts as the worst possible one. `score` selects how replicas are scored; see `Horizon.score`.
    """
    kept = metrics[metrics["time"] <= horizon]
    kept = kept.assign(score=metric.of(kept).fillna(metric.if_missing))
    pieces = []
    for _, run in kept.groupby(RUN, sort=False):
        pieces.append(_steps_of_run(run, score).assign(algorithm=run["algorithm"].iloc[0], seed=run["seed"].iloc[0]))
    columns = [*RUN, "time", "score"]
    if not pieces:
        return pd.DataFrame({name: kept[name] for name in columns})
    return pd.concat(pieces, ignore_index=True)[columns]


def deciding_steps(results: Results) -> pd.DataFrame:
    """Return `score_steps` for the horizon, metric and score of the experiment, with a column `is_control`."""
    horizon = results.horizon
    steps = score_steps(results.metrics, horizon.time, METRICS[horizon.metric], horizon.score)
    return steps.assign(is_control=steps["algorithm"].isin(results.controls))


def _steps_of_run(run: pd.DataFrame, score: str = CONSENSUS) -> pd.DataFrame:
    """Time and score of one run."""
    means = run["node"] == MEAN
    if means.any() and not means.all():
        before = run["time"] < run["time"][means].min()
        if score == WORKERS:
            later = run[run["distance"].notna() & ~means].groupby("time")["score"].mean().reset_index()
        else:
            later = _steps_of_run(run[means])
        return pd.concat([_steps_of_run(run[before]), later], ignore_index=True) if before.any() else later
    ordered = run.sort_values(["time", "version"], kind="stable")
    # Of two snapshots of one node at the same time, the later version counts.
    last = ordered.drop_duplicates(["time", "node"], keep="last")
    later, initial = last[last["version"] > 0], last[last["version"] == 0]
    if last["node"].nunique() == 1 or (
        later["node"].nunique() == 1 and len(initial) == 1 and initial["time"].iloc[0] < later["time"].min()
    ):  # as in most runs: a short cut
        return last[["time", "score"]].reset_index(drop=True)
    by_node = last.pivot(index="time", columns="node", values="score").sort_index().ffill()
    newest = last.groupby("node")["version"].max()
    trained = [node for node in by_node.columns if newest[node] > 0]
    for node in by_node.columns.difference(trained) if trained else ():
        by_node = by_node[trained].apply(lambda own, start=by_node[node]: own.fillna(start))
    return pd.DataFrame({"time": by_node.index.to_numpy(), "score": by_node.mean(axis=1).to_numpy()})


def reject_harder_targets(results: Results, targets: Sequence[float]) -> None:
    """Raise ValueError for a target that runs might have reached, had they not ended at an easier one."""
    for run in results.specs.values():
        metric, own = METRICS[run.horizon.metric], run.horizon.target
        for target in targets:
            if run.ends_at_target and target != own and metric.reached(target, own, 0.0):
                fault = f"{results.experiment}: its runs ended at {metric.goal(own)}, before {metric.goal(target)}"
                raise ValueError(f"{fault}; run it without until_target")


def time_to_target(
    steps: pd.DataFrame, target: float, horizon: float, metric: Metric = ACCURACY, sustain: int = 1
) -> pd.DataFrame:
    """Return when every run of `steps` reached `target`: columns algorithm, seed, time, reached.

    `time` is the time of the first of `sustain` consecutive evaluations that meet the target, never an
    interpolation. A run that does not get there is censored: `reached` is false and `time` the horizon.
    """
    rows = []
    for (label, seed), run in steps.groupby(RUN, sort=False):
        met = metric.reached(run["score"], target, EXACT) & (run["time"] <= horizon)
        hits = run["time"][met.rolling(sustain).sum().shift(1 - sustain) == sustain]
        reached = len(hits) > 0
        time = float(hits.min()) if reached else float(horizon)
        rows.append({"algorithm": label, "seed": seed, "time": time, "reached": reached})
    return pd.DataFrame(rows, columns=[*RUN, "time", "reached"])


def with_payload(steps: pd.DataFrame, messages: pd.DataFrame) -> pd.DataFrame:
    """Return `steps` with a column `sent`: payload bytes that all nodes of the run had sent by that time."""
    pieces = []
    for (label, seed), run in steps.groupby(RUN, sort=False):
        mine = messages[(messages["algorithm"] == label) & (messages["seed"] == seed)]
        pieces.append(run.assign(sent=sent_until(mine, run["time"].to_numpy(dtype=float))))
    return pd.concat(pieces, ignore_index=True) if pieces else steps.assign(sent=0.0)


def with_progress(steps: pd.DataFrame, metrics: pd.DataFrame) -> pd.DataFrame:
    """Return `steps` with columns `rounds` and `samples`: how many each run had completed.

    Rounds are the highest version that any node has published.
    """
    most = metrics.groupby([*RUN, "time"])[["version", "samples"]].max().groupby(RUN).cummax()
    return steps.merge(most.rename(columns={"version": "rounds"}).reset_index(), on=[*RUN, "time"], how="left")


def sent_until(messages: pd.DataFrame, times: npt.NDArray[np.float64]) -> npt.NDArray[np.float64]:
    """Return payload bytes of one run's `messages` sent at or before each of `times`."""
    ordered = messages.sort_values("sent", kind="stable")
    total = np.concatenate([[0.0], np.cumsum(ordered["bytes"].to_numpy(dtype=float))])
    until: npt.NDArray[np.float64] = total[np.searchsorted(ordered["sent"].to_numpy(float), times, "right")]
    return until


def mean_curve(steps: pd.DataFrame, grid: npt.NDArray[np.float64] | None = None, over: str = "time") -> pd.DataFrame:
    """Return every algorithm's curve over its seeds: columns algorithm, <over>, mean, low, high, seeds.

    All seeds are read at the same points of `grid`, each holding its last value; without a grid these
    are all points at which any run of the algorithm changes, which loses nothing. There is no row
    until every seed has its first value. `over` is the column on the horizontal axis.
    """
    pieces = []
    for label, runs in steps.groupby("algorithm", sort=False):
        points = np.unique(runs[over].to_numpy(dtype=float)) if grid is None else grid
        by_seed = np.vstack([_held(run, points, over) for _, run in runs.groupby("seed")])
        complete = ~np.isnan(by_seed).any(axis=0)
        values = by_seed[:, complete]
        curve = {over: points[complete], "mean": values.mean(0), "low": values.min(0), "high": values.max(0)}
        pieces.append(pd.DataFrame(curve).assign(seeds=len(by_seed)).assign(algorithm=label))
    columns = ["algorithm", over, "mean", "low", "high", "seeds"]
    return pd.concat(pieces, ignore_index=True)[columns] if pieces else pd.DataFrame(columns=columns)


def _held(run: pd.DataFrame, points: npt.NDArray[np.float64], over: str) -> npt.NDArray[np.float64]:
    """Return the run's score at `points`, holding the last value; NaN before the first."""
    ordered = run.sort_values(over, kind="stable")
    values = np.concatenate([[np.nan], ordered["score"].to_numpy(dtype=float)])
    held: npt.NDArray[np.float64] = values[np.searchsorted(ordered[over].to_numpy(float), points, "right")]
    return held
