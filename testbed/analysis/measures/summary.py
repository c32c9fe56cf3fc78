"""The comparison in numbers: one row per algorithm, over its seeds.

A run that never reaches the target is censored at the horizon: it took longer than that, by an unknown amount. In
medians it counts as infinitely long.
"""

from __future__ import annotations

import math
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field, replace
from functools import partial

import numpy as np
import pandas as pd

from testbed.analysis.measures.bootstrap import interval, mean, median
from testbed.analysis.measures.curves import RUN, deciding_steps, reject_harder_targets
from testbed.analysis.measures.energy import energy_until
from testbed.analysis.measures.milestones import ENERGY, EPOCH, milestones
from testbed.analysis.measures.network_bytes import crossing
from testbed.analysis.measures.payload_caveats import list_payload_warnings
from testbed.analysis.measures.phases import phase_shares
from testbed.analysis.measures.replicas import Replicas, ScoreOutcome, compare_scores, replicas_at_the_end
from testbed.analysis.measures.run_status import degraded_in_words, lost_in_words, unfinished
from testbed.analysis.measures.sanity_checks import undelivered_in_words
from testbed.analysis.measures.sim_caveats import omissions, truth_in_words
from testbed.analysis.measures.speedup import Speedup, faster, scale_resolution, slowest
from testbed.analysis.measures.timing_caveats import collect_scale_errors, count_degraded
from testbed.record.results import Results
from testbed.record.scale_error import ScaleError
from testbed.record.tables import EXIT_CODE
from testbed.spec.horizon import CONSENSUS, Horizon
from testbed.spec.metric import METRICS, Metric


@dataclass(frozen=True)
class Spread:
    """A median or mean over seeds with its range or confidence interval (see `interval`). Infinite if censored."""

    middle: float
    low: float
    high: float


@dataclass(frozen=True)
class EnergyUsed:
    """Joules of all hosts whose power is known."""

    to_target: Spread
    """median and interval."""
    by_seed: dict[int, float]
    """the same of each seed."""
    whole: float
    """in the whole run, median over seeds."""
    resolution: float = 0.0
    """Joules used in one evaluation interval."""


@dataclass(frozen=True)
class AlgorithmSummary:
    """One algorithm over its finished runs. None: not recorded, or never happened."""

    algorithm: str
    seeds: int
    """finished runs."""
    reached: int
    """finished runs that reached the target."""
    time: Spread
    """seconds to the target: median and interval."""
    times: dict[int, float]
    """the same of each seed."""
    speedup: Speedup | None
    """None where neither the algorithm nor the baseline reached the target, or one of them ended too soon to tell."""
    payload: float | None
    """bytes of all messages that arrived in the whole run, median over seeds."""
    payload_to_target: float | None
    """bytes sent until the target, median over seeds; None where half of them or more never reached it."""
    rounds: float | None
    """until the target, as the algorithm counts them, median over seeds; None where half or more never reached it."""
    samples: float | None
    """that all workers had processed by then."""
    final: Spread | None
    """score at the horizon: mean and interval."""
    replicas: Replicas | None
    """the workers' own models at the end, where each keeps one."""
    shares: dict[str, float] | None
    """mean shares of the workers' time (`testbed.analysis.measures.phases`), summing to 1."""
    energy: EnergyUsed | None = None
    """None where it is not known what devices use."""
    epoch: Spread | None = None
    """seconds per epoch over the whole run: median and interval; None where the size of the data is not recorded."""
    epochs: Mapping[int, float] = field(default_factory=dict)
    """the same of each seed."""
    limit: float = math.inf
    """until when its runs had time, in seconds: the horizon, or when the last of them ended before that."""
    censored_at: float = 0.0
    """Seconds that every run which missed the target lasted at least."""
    resolution: float = 0.0
    """Seconds by which a time to target may have been rounded up to the next evaluation."""
    control: bool = False
    """Whether this is the control, which is never ranked."""
    scores: Mapping[str, ScoreOutcome] = field(default_factory=dict)
    """The outcome under both values of `horizon.score`; empty unless every worker has its own model."""


@dataclass(frozen=True)
class Summary:
    """An experiment's answer in numbers."""

    experiment: str
    metric: Metric
    """What the score is."""
    target: float
    """of the score; shares in 0 to 1."""
    horizon: float
    """seconds."""
    resolution: float
    """seconds between evaluated snapshots: times to target are known no better. 0 if programs report each point."""
    baseline: str
    """the algorithm that speed-ups refer to; empty when no run is done."""
    algorithms: tuple[AlgorithmSummary, ...]
    """fastest first; those that never reach the target by their final score; controls last."""
    lost: tuple[str, ...]
    """runs left out of the numbers, a line each: "fedavg seed 2: failed: ..."."""
    degraded: tuple[str, ...]
    """runs included although something was wrong with them, a line each."""
    runs: int
    """runs of the experiment, lost ones included."""
    ends: Mapping[str, float] = field(default_factory=dict)
    """when the last run of each algorithm ended, seconds, where runs may end before the horizon; else empty."""
    finished: Mapping[str, float] = field(default_factory=dict)
    """when programs ended that take an algorithm's place, seconds, median over seeds; the first one first."""
    unfinished: tuple[str, ...] = ()
    """algorithms that have yet to run: they could be faster than all others."""
    truth: str = ""
    """what is known of the error of simulated times; empty where none is simulated."""
    unlike: tuple[str, ...] = ()
    """results made by other code than the rest, a line each."""
    undelivered: str = ""
    """algorithms that never delivered a model, in words; empty where all did."""
    left_out: tuple[str, ...] = ()
    """network settings without effect on simulated times, as its file names them."""
    score: str = CONSENSUS
    """The score that decides for decentralised methods."""
    sustain: int = 1
    """The number of consecutive evaluations that must meet the target."""
    scale_errors: Mapping[str, ScaleError] = field(default_factory=dict)
    """The estimated error of `workload.scale` for each scaled algorithm."""
    degraded_counts: Mapping[str, int] = field(default_factory=dict)
    """The number of degraded runs of each algorithm."""
    payload_warnings: tuple[str, ...] = ()
    """Warnings about messages whose sizes are not those of the payload model."""

    @property
    def ranked(self) -> tuple[AlgorithmSummary, ...]:
        """The algorithms without the controls, fastest first."""
        return tuple(result for result in self.algorithms if not result.control)

    @property
    def control_reached(self) -> bool:
        """Whether any run of a control reached the target, in which case the task needs no communication."""
        return any(result.control and result.reached for result in self.algorithms)

    @property
    def goal(self) -> str:
        """The target in words: "80 %", "loss 0.5"."""
        return self.metric.goal(self.target)

    @property
    def short_goal(self) -> str:
        """The target's number, where the metric is named beside it: "80 %", "0.5"."""
        return self.metric.shown(self.target)


def summarise(results: Results, baseline: str | None = None) -> Summary:
    """Compare the finished runs of `results`.

    Speed-ups refer to `baseline`, or to the slowest algorithm.
    ValueError if the runs have no spec or different horizons, if they ended before they could reach the target, or if
    the baseline has no finished run.
    """
    common = _common_horizon(results)
    metric, target, horizon = METRICS[common.metric], common.target, common.time
    reject_harder_targets(results, [target])
    steps = deciding_steps(results)
    limits, sent = time_limits(results, horizon), crossing(results)
    measured = [
        replace(_measured(results, str(label), steps, needed, sent, horizon, metric), limit=limits[str(label)])
        for label, needed in milestones(results, steps=steps).groupby("algorithm", sort=False)
    ]
    ranked = sorted(measured, key=partial(_rank, metric))
    named = _baseline([result for result in ranked if baseline or not result.control], baseline)
    return Summary(
        experiment=results.experiment,
        metric=metric,
        target=target,
        horizon=horizon,
        resolution=max(time_resolution(results, label) for label, _ in results.specs),
        baseline="" if named is None else named.algorithm,
        algorithms=tuple(
            replace(one, speedup=None if named is None or one.control else faster(one, named)) for one in ranked
        ),
        lost=tuple(lost_in_words(results)),
        unfinished=tuple(label for label in unfinished(results) if label not in results.controls),
        degraded=tuple(degraded_in_words(results)),
        runs=len(results.runs),
        ends=_last_ends(results),
        finished=_finished(results),
        truth=truth_in_words(results),
        unlike=results.unlike,
        scale_errors=collect_scale_errors(results),
        payload_warnings=tuple(list_payload_warnings(results)),
        degraded_counts=count_degraded(results),
        undelivered=undelivered_in_words(results),
        left_out=omissions(results),
        score=common.score,
        sustain=common.sustain,
    )


def _last_ends(results: Results) -> dict[str, float]:
    """Return when the last run of each algorithm ended, in seconds, where runs may end before the horizon."""
    latest: dict[str, float] = {}
    for (label, _), end in results.ends.items():
        latest[label] = max(end, latest.get(label, 0.0))
    return latest


def time_limits(results: Results, horizon: float) -> dict[str, float]:
    """Return until when each algorithm had time, in seconds: the horizon, or when its last run ended before that."""
    ends = _last_ends(results)
    return {
        label: float(f"{ends[label]:.3g}") if ends.get(label, horizon) < horizon else horizon
        for label in results.algorithms
    }


def time_resolution(results: Results, label: str) -> float:
    """Return an algorithm's evaluation interval in seconds; 0 for programs, which report their own times."""
    runs = (run for (name, _), run in results.specs.items() if name == label and not run.algorithm.programs)
    return max((run.horizon.evaluate_every for run in runs), default=0.0)


def censoring_time(results: Results, runs: pd.DataFrame, horizon: float) -> float:
    """Return the earliest end, in seconds, among the `runs` (rows of `milestones`) that missed the target."""
    missed = runs[runs["time"] == math.inf][RUN].itertuples(index=False, name=None)
    unconfirmed = (results.horizon.sustain - 1) * results.horizon.evaluate_every  # a crossing may have begun by then
    return max(0.0, min([horizon, *(results.ends.get(run, horizon) for run in missed)]) - unconfirmed)


def _finished(results: Results) -> dict[str, float]:
    """Return when the last program of each run ended, as its notes tell."""
    ended = results.notes[results.notes["name"] == EXIT_CODE].groupby(RUN)["time"].max()
    each = {str(label): float(median(times.to_numpy()[None])[0]) for label, times in ended.groupby("algorithm")}
    return dict(sorted(each.items(), key=lambda item: item[1]))


def spread(values: Sequence[float], middle: str = "median") -> Spread:
    """Return the median or mean with its interval. The median of an even number of values is the mean of the middle
    two, and infinite where one of them is.
    """
    statistic = mean if middle == "mean" else median
    return Spread(float(statistic(np.array([values], np.float64))[0]), *interval(values, statistic))


def _common_horizon(results: Results) -> Horizon:
    """Return the horizon, target and interval between evaluations that all runs share."""
    horizons = {run.horizon for run in results.specs.values()}
    if len(horizons) != 1:
        problem = "no run has a spec.yaml" if not horizons else f"its runs ask for {sorted(horizons, key=repr)}"
        raise ValueError(f"cannot compare {results.experiment}: {problem}")
    return horizons.pop()


def _rank(metric: Metric, one: AlgorithmSummary) -> tuple[bool, float, float, str]:
    final = one.final.middle if one.final else metric.if_missing
    return one.control, one.time.middle, -final if metric.rises else final, one.algorithm


def _measured(
    results: Results, label: str, steps: pd.DataFrame, needed: pd.DataFrame, sent: pd.DataFrame,
    horizon: float, metric: Metric,
) -> AlgorithmSummary:  # fmt: skip
    """One algorithm's own numbers, before any comparison.

    `needed` are its `milestones`, and `sent` all messages that crossed the network.
    """
    times = dict(zip(needed["seed"], needed["time"], strict=True))
    final = steps[steps["algorithm"] == label].groupby("seed")["score"].last()
    evaluated = results.metrics[(results.metrics["algorithm"] == label) & (results.metrics["time"] <= horizon)]
    messages = results.messages[results.messages["algorithm"] == label]
    total = sent[sent["algorithm"] == label].groupby("seed")["bytes"].sum().reindex(needed["seed"], fill_value=0)
    epochs = needed.set_index("seed")[EPOCH] if EPOCH in needed else pd.Series(dtype=np.float64)
    epochs = epochs[np.isfinite(epochs)]
    return AlgorithmSummary(
        algorithm=label,
        seeds=len(times),
        reached=sum(map(math.isfinite, times.values())),
        time=spread([*times.values()]),
        times=times,
        speedup=None,
        payload=None if messages.empty else _middle(total),  # then none was recorded, rather than none sent
        payload_to_target=_middle(needed["bytes"]),
        rounds=_middle(needed["rounds"]),
        samples=_middle(needed["samples"]),
        final=None if final.empty else spread([float(value) for value in final], "mean"),
        replicas=replicas_at_the_end(evaluated, metric),
        shares=phase_shares(results.spans[results.spans["algorithm"] == label], messages, horizon, results.ends),
        energy=_energy(results, label, needed, horizon),
        epoch=None if epochs.empty else spread(epochs.tolist()),
        epochs=epochs.to_dict(),
        control=label in results.controls,
        scores=compare_scores(evaluated, results.horizon),
        censored_at=censoring_time(results, needed, horizon),
        resolution=time_resolution(results, label),
    )


def _middle(values: pd.Series[float]) -> float | None:
    """Return the median over seeds; None where half of them or more never got there."""
    middle = float(median(np.array([values], np.float64))[0])
    return middle if math.isfinite(middle) else None


def _energy(results: Results, label: str, needed: pd.DataFrame, horizon: float) -> EnergyUsed | None:
    """Return the energy until the target, and that of the whole runs."""
    if ENERGY not in needed:
        return None
    by_seed = dict(zip(needed["seed"], needed[ENERGY], strict=True))
    whole = [
        float(energy_until(results, label, seed, [results.ends.get((label, seed), horizon)])[0]) for seed in by_seed
    ]
    used = spread([*by_seed.values()])
    resolution = scale_resolution(time_resolution(results, label), spread([*needed["time"]]).middle, used.middle)
    return EnergyUsed(used, by_seed, spread(whole).middle, resolution)


def _baseline(ranked: Sequence[AlgorithmSummary], name: str | None) -> AlgorithmSummary | None:
    """The algorithm of that name, or the slowest; None if there is nothing to compare."""
    if not ranked:
        return None
    if name is None:
        times = {one.algorithm: one.time.middle for one in reversed(ranked)}  # of equal ones, the last is taken
        name = slowest(times, {one.algorithm: one.limit for one in ranked})
    for one in ranked:
        if one.algorithm == name:
            return one
    raise ValueError(f"baseline {name!r} has no finished run; choose one of {[one.algorithm for one in ranked]}")
