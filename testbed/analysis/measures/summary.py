"""Per-algorithm summary statistics of an experiment, aggregated over seeds.

A run that misses the target is right-censored at the horizon and is treated as infinitely long in medians.
"""

from __future__ import annotations

import math
from collections.abc import Iterable, Mapping
from dataclasses import astuple, dataclass, field, replace
from enum import StrEnum
from functools import cached_property

import numpy as np
import pandas as pd

from testbed.analysis.measures import confidence_intervals as stats
from testbed.analysis.measures.job_cost import JobCost
from testbed.analysis.measures.replicas import ReplicaStats, ScoreOutcome
from testbed.analysis.measures.resilience import Incidents, OutageStats
from testbed.analysis.measures.sequential import SequentialTest
from testbed.analysis.measures.speedup import Speedup, compare_times, compute_ratio, round_time_bound
from testbed.analysis.measures.stalls import Stall
from testbed.record.caveat import Caveat
from testbed.record.host_usage import StepTiming
from testbed.record.scale_error import ScaleEstimate
from testbed.spec.horizon import AVERAGE, CONSENSUS, TIME_RTOL
from testbed.spec.metric import STEP_TIME, Metric

RATIO_INTERVAL_NAME = "the 95% confidence interval"


class Verdict(StrEnum):
    """What a comparison says about its fastest algorithm. The values are the words that outputs use."""

    SIGNIFICANT = "significant lead"
    UNCERTAIN = "uncertain lead"
    TIE = "tie"
    MISSED = "target missed"
    UNOPPOSED = "no rival"


@dataclass(frozen=True)
class Estimate:
    """Median or mean over seeds, with its range or confidence interval. Infinite if censored."""

    value: float
    low: float
    high: float


@dataclass(frozen=True)
class EnergyUsage:
    """Energy in joules, summed over all hosts with a power model."""

    to_target: Estimate
    """Median energy to target, with its interval."""
    by_seed: dict[int, float]
    """Energy to target of each seed."""
    total: float
    """Median energy of a complete run."""
    resolution: float = 0.0
    """Joules used in one evaluation interval."""


@dataclass(frozen=True)
class AlgorithmSummary:
    """Statistics of an algorithm's finished runs. Optional fields are None if not recorded or not applicable."""

    algorithm: str
    num_seeds: int
    """Number of finished runs."""
    num_reached: int
    """Number of finished runs that reached the target."""
    time: Estimate
    """Median time to target in seconds, with its interval."""
    times: dict[int, float]
    """Time to target of each seed."""
    speedup: Speedup | None
    """Speedup over the baseline. None if both missed the target, or if one ended too early to be compared."""
    total_bytes: float | None
    """Median number of bytes delivered in a complete run."""
    bytes_to_target: float | None
    """Median bytes to target. None if at least half of the runs missed the target."""
    rounds: float | None
    """Median rounds to target, as counted by the algorithm. None if at least half of the runs missed the target."""
    samples: float | None
    """Median samples to target, summed over workers."""
    final: Estimate | None
    """Mean final score, with its interval."""
    replicas: ReplicaStats | None
    """Final replica statistics of a decentralised algorithm."""
    phase_fractions: dict[str, float] | None
    """Mean fraction of worker time in each phase (see `testbed.analysis.measures.phases`). Sums to 1."""
    energy: EnergyUsage | None = None
    """Energy usage. None if no power model is configured."""
    epoch: Estimate | None = None
    """Median seconds per epoch, with its interval. None if the dataset size was not recorded."""
    epoch_times: Mapping[int, float] = field(default_factory=dict)
    """Seconds per epoch of each seed."""
    limit: float = math.inf
    """Time limit in seconds: the horizon, or the end of the last run if that is earlier."""
    censored_at: float = 0.0
    """Lower bound in seconds on the time to target of the censored runs."""
    resolution: float = 0.0
    """Seconds by which a time to target may have been rounded up to the next evaluation."""
    is_control: bool = False
    """Whether this is the no-communication baseline, which is never ranked."""
    scores: Mapping[str, ScoreOutcome] = field(default_factory=dict)
    """The outcomes of the average (`CONSENSUS`) and of the models that are held (`WORKERS`); empty if they are one."""
    incidents: Incidents = field(default_factory=Incidents)
    """Stalls, ignored workers and nodes that could not rejoin."""
    outages: OutageStats | None = None
    """Recovery times and lost work. None if no host failed."""
    lacks_metrics: bool = False
    """Whether these programs reported no metric although others did, so that they cannot be ranked."""
    timing: StepTiming | None = None
    """The step of timing-only programs, in the seed with the median step time."""
    censored: Mapping[int, float] = field(default_factory=dict)
    """Lower bound in seconds on the time to target of each seed that missed it. Older summaries have only `limit`."""
    sequential: SequentialTest | None = None
    """The test that applies under `seeds: auto`; None if the number of seeds was fixed in advance."""
    cost: JobCost | None = field(default=None, metadata={"omit_default": True})
    """Median cost to the target or of the total steps; None if the experiment has neither prices nor total steps."""

    @property
    def bounds(self) -> Estimate:
        """`time` with a lower bound in place of each infinite value. The median may lie between two seeds."""
        times = [min(self.censored.get(seed, time), self.limit) for seed, time in self.times.items()]
        bounds = (self.limit,) * 3
        if times:
            bounds = (stats.sample_median(times), *stats.compute_interval(times))
        values = []
        for time, bound in zip(astuple(self.time), bounds, strict=True):
            if math.isinf(time):
                time = round_time_bound(bound)
            values.append(time)
        return Estimate(*values)

    @property
    def is_ranked(self) -> bool:
        """Whether the algorithm competes for the shortest time."""
        return not (self.is_control or self.lacks_metrics)


@dataclass(frozen=True)
class Summary:
    """The part of a `Comparison` that needs no tables. This is a stored format: fields can only be added."""

    experiment: str
    metric: Metric
    """Metric in which scores and the target are expressed."""
    target: float
    """Target score. Accuracies are fractions in [0, 1]."""
    horizon: float
    """Maximum run duration in seconds."""
    resolution: float
    """Evaluation interval in seconds, which limits the precision of time to target. 0 for programs."""
    baseline: str
    """Reference algorithm for speedups. Empty if no run has finished."""
    algorithms: tuple[AlgorithmSummary, ...]
    """Per-algorithm statistics, sorted by time to target and then by final score, with controls last."""
    excluded: tuple[str, ...]
    """Descriptions of excluded runs, such as "fedavg seed 2: failed: ..."."""
    degraded: tuple[str, ...]
    """Descriptions of degraded runs, which are included in the statistics."""
    num_runs: int
    """Total number of runs, including excluded runs."""
    end_times: Mapping[str, float] = field(default_factory=dict)
    """End time in seconds of each algorithm's last run. Empty unless runs can stop early."""
    completion_times: Mapping[str, float] = field(default_factory=dict)
    """Median completion time in seconds of each entry that runs programs, in ascending order."""
    unfinished: tuple[str, ...] = ()
    """Algorithms that have yet to run and may still change the ranking."""
    ignored_settings: tuple[str, ...] = ()
    """Network settings that the simulator ignored, as named in experiment files."""
    score: str = CONSENSUS
    """Value of `horizon.score`."""
    sustain: int = 1
    """The number of consecutive evaluations that must meet the target."""
    scale_errors: Mapping[str, ScaleEstimate] = field(default_factory=dict)
    """The estimated error of `workload.scale` for each scaled algorithm."""
    degraded_counts: Mapping[str, int] = field(default_factory=dict)
    """The number of degraded runs of each algorithm."""
    program_usage: tuple[str, ...] = ()
    """Steps, compute time and traffic of each host, one line for each entry that runs programs."""
    display_names: Mapping[str, str] = field(default_factory=dict)
    """Display name of each algorithm label."""
    caveats: tuple[Caveat, ...] = ()
    """Everything that a reader of the results should know, most severe first."""
    # Summaries that were stored without `caveats` have these texts instead; see `restore_caveats`.
    sim_caveat: str = ""
    delivery_warning: str = ""
    version_warnings: tuple[str, ...] = ()
    payload_warnings: tuple[str, ...] = ()
    program_warnings: tuple[str, ...] = ()

    def get_name(self, label: str) -> str:
        """Return the display name of an algorithm."""
        return self.display_names.get(label, label)

    def with_display_names(self) -> Summary:
        """Return a copy for titles and captions, with labels replaced by display names."""
        rename = self.get_name
        return replace(
            self,
            display_names={},
            baseline=rename(self.baseline),
            algorithms=tuple(replace(result, algorithm=rename(result.algorithm)) for result in self.algorithms),
            unfinished=tuple(map(rename, self.unfinished)),
            end_times={rename(label): time for label, time in self.end_times.items()},
            completion_times={rename(label): time for label, time in self.completion_times.items()},
        )

    @property
    def ranked(self) -> tuple[AlgorithmSummary, ...]:
        """All algorithms except no-communication baselines and programs without metrics, fastest first."""
        return tuple(result for result in self.algorithms if result.is_ranked)

    @cached_property
    def leaders(self) -> list[AlgorithmSummary]:
        """The fastest algorithm and any that are not significantly slower; empty if all miss the target."""
        return find_leaders(self)

    @cached_property
    def winners(self) -> list[AlgorithmSummary]:
        """The fastest algorithm and those that tie with it; empty if all miss the target.

        With fixed seeds, the following leaders tie if their range over seeds overlaps its own. Any other leader is
        slower in every seed, but there are too few seeds to be certain. Under `seeds: auto`, the leaders tie only
        once every one of them is known to be within the margin.
        """
        if not self.leaders:
            return []
        first, *rivals = self.leaders
        if first.sequential:
            if all(is_practical_tie(first, row) for row in rivals):
                return self.leaders
            return [first]

        winners = []
        for row in self.ranked:
            # A time is rounded up by less than the resolution.
            ranges_overlap = row.time.low < first.time.high + self.resolution
            medians_agree = row.time.value <= first.time.value + self.resolution
            if row not in self.leaders or math.isinf(row.time.value) or not (ranges_overlap or medians_agree):
                break
            winners.append(row)
        return winners

    @property
    def verdict(self) -> Verdict:
        """The verdict on `winners`, which every output states."""
        if not self.winners:
            return Verdict.MISSED
        if len(self.winners) > 1:
            return Verdict.TIE
        if len(self.ranked) == 1 and not self.unfinished:
            return Verdict.UNOPPOSED
        if len(self.leaders) > 1 or self.unfinished or self.has_one_seed:
            return Verdict.UNCERTAIN
        return Verdict.SIGNIFICANT

    def get_verdict(self, other: AlgorithmSummary) -> Verdict:
        """Return the verdict on the fastest algorithm and one other."""
        if not self.winners:
            return Verdict.MISSED
        if other in self.winners:
            return Verdict.TIE
        has_one_seed = min(self.winners[0].num_seeds, other.num_seeds) == 1
        if other in self.leaders or has_one_seed:
            return Verdict.UNCERTAIN
        return Verdict.SIGNIFICANT

    @property
    def has_one_seed(self) -> bool:
        """Whether a ranked algorithm has a single seed, so that its variance is unknown."""
        return any(row.num_seeds == 1 for row in self.ranked)

    @property
    def is_settled(self) -> bool:
        """Whether the verdict needs no more seeds. With fixed seeds, a tie may hide a large difference."""
        if self.verdict is Verdict.TIE:
            return self.ranked[0].sequential is not None
        return self.verdict is not Verdict.UNCERTAIN

    @property
    def end_time(self) -> float:
        """Time in seconds at which the last run ended."""
        return max(self.end_times.get(result.algorithm, self.horizon) for result in self.algorithms)

    @property
    def incidents(self) -> dict[str, Incidents]:
        """The incidents of each algorithm."""
        return {result.algorithm: result.incidents for result in self.algorithms}

    @property
    def outages(self) -> dict[str, OutageStats]:
        """The outage statistics of each algorithm; empty if no host failed."""
        return {result.algorithm: result.outages for result in self.algorithms if result.outages}

    @property
    def stalls(self) -> dict[tuple[str, int], Stall]:
        """The completely stalled runs, by algorithm and seed."""
        stalls = {}
        for label, incidents in self.incidents.items():
            for seed, stall in incidents.stalls.items():
                stalls[label, seed] = stall
        return stalls

    def get_curve_end(self, label: str) -> float:
        """Return the time in seconds at which an algorithm's last run ended, stalled or diverged."""
        entry = self.incidents.get(label, Incidents())
        ends = {seed: stall.time for seed, stall in entry.stalls.items()} | entry.divergences
        if ends and len(ends) == entry.num_seeds:
            return max(ends.values())
        return self.end_times.get(label, self.horizon)

    @property
    def ranked_score(self) -> str:
        """The key of `AlgorithmSummary.scores` by which algorithms are ranked."""
        if self.score == AVERAGE:
            return CONSENSUS
        return self.score

    def get_score_bound(self, result: AlgorithmSummary, score: str) -> float:
        """Return a lower bound in seconds on an algorithm's median time to target under one of `result.scores`."""
        if score == self.ranked_score:
            return result.bounds.value
        if (bound := result.scores[score].bound) is not None:
            return bound
        if self.end_times:  # runs that stop early last at least until their ranked score meets the target
            return round_time_bound(result.bounds.value)
        return round_time_bound(result.limit)

    def get_stall_points(self, steps: pd.DataFrame) -> dict[str, list[tuple[float, float]]]:
        """Return the stall time and the last score in `steps` of each algorithm's stalled runs."""
        points: dict[str, list[tuple[float, float]]] = {}
        for (label, seed), stall in self.stalls.items():
            scores = steps["score"][(steps["algorithm"] == label) & (steps["seed"] == seed)]
            if len(scores):
                points.setdefault(label, []).append((stall.time, float(scores.iloc[-1])))
        return points

    @property
    def is_timing_only(self) -> bool:
        """Whether the times are those of one step of timing-only programs."""
        return self.metric == STEP_TIME

    @property
    def is_untuned(self) -> bool:
        """Whether any speedup involves an algorithm at its default hyperparameters."""
        return any(caveat.kind == "untuned" for caveat in self.caveats)

    @property
    def learned_nothing(self) -> bool:
        """Whether no algorithm ends better than a trivial model, so that their order means nothing."""
        return any(caveat.kind == "learning" for caveat in self.caveats)

    @property
    def control_reached(self) -> bool:
        """Whether a no-communication baseline reached the target in any run."""
        return any(result.is_control and result.num_reached for result in self.algorithms)

    @property
    def goal(self) -> str:
        """The formatted target, such as "80%" or "loss 0.5"."""
        return self.metric.format_target(self.target)

    @property
    def short_goal(self) -> str:
        """The formatted target without the metric name, such as "80%" or "0.5"."""
        if self.is_timing_only:
            return self.goal
        return self.metric.format_value(self.target)


def compute_speedup(result: AlgorithmSummary, base: AlgorithmSummary) -> Speedup | None:
    """Return the speedup of `result` over `base` in time to target, or None if it is undetermined.

    Runs are paired if both algorithms have the same seeds.
    """
    speedup = compare_times(result.time.value, base.time.value, (result.bounds.value, base.bounds.value))
    if speedup is None or speedup.bound:
        return speedup
    return replace(speedup, interval=compute_speedup_interval(result, base))


def compute_speedup_interval(result: AlgorithmSummary, base: AlgorithmSummary) -> tuple[float, float] | None:
    """Return the 95% confidence interval for the speedup of `result` over `base`, or None for a single seed."""
    if result.sequential:
        return _compute_sequential_interval(result.sequential, result, base)
    censored_at = result.censored_at, base.censored_at
    return compute_ratio_interval(result.times, base.times, censored_at, (result.resolution, base.resolution))


def _compute_sequential_interval(
    test: SequentialTest, result: AlgorithmSummary, base: AlgorithmSummary
) -> tuple[float, float]:
    """Return the confidence sequence for the speedup of `result` over `base`, widened to the ratio of their medians."""
    if result.times is base.times:
        return 1.0, 1.0
    low = test.compute_lower_bound(result.times, base.times, base.censored_at, base.resolution)
    inverse = test.compute_lower_bound(base.times, result.times, result.censored_at, result.resolution)
    high = 1 / inverse if inverse else math.inf
    factor = compute_ratio(result.time.value, base.time.value)
    return min(low, factor), max(high, factor)


def get_tie_margin(first: AlgorithmSummary, other: AlgorithmSummary) -> float:
    """Return the relative margin of a tie under `seeds: auto`, which is at least one evaluation interval."""
    assert first.sequential is not None
    if not first.time.value:
        return first.sequential.rule.margin
    interval = max(first.resolution, other.resolution) / first.time.value
    return max(first.sequential.rule.margin, interval)


def is_practical_tie(first: AlgorithmSummary, other: AlgorithmSummary) -> bool:
    """Return whether the sequential test shows that the measured times differ by no more than the margin."""
    assert first.sequential is not None
    if math.isinf(other.time.value):
        return False
    bounds = (
        first.sequential.compute_lower_bound(first.times, other.times, other.censored_at),
        first.sequential.compute_lower_bound(other.times, first.times, first.censored_at),
    )
    return min(bounds) * (1 + get_tie_margin(first, other)) >= 1 - TIME_RTOL


def compute_energy_ratio(result: EnergyUsage, base: EnergyUsage) -> Speedup:
    """Return the energy-to-target ratio `base` / `result`. Both medians must be finite."""
    factor = compute_ratio(result.to_target.value, base.to_target.value)
    resolution = result.resolution, base.resolution
    return Speedup(factor, interval=compute_ratio_interval(result.by_seed, base.by_seed, resolution=resolution))


def compute_epoch_speedup(result: AlgorithmSummary, base: AlgorithmSummary) -> Speedup | None:
    """Return the speedup of `result` over `base` in time per epoch, or None if either time is unknown."""
    if result.epoch is None or base.epoch is None:
        return None
    return Speedup(
        base.epoch.value / result.epoch.value, interval=compute_ratio_interval(result.epoch_times, base.epoch_times)
    )


def compute_ratio_interval(
    values: Mapping[int, float],
    others: Mapping[int, float],
    censored_at: tuple[float, float] = (0.0, 0.0),
    resolution: tuple[float, float] = (0.0, 0.0),
) -> tuple[float, float] | None:
    """Return the confidence interval for the ratio of two samples keyed by seed, or None for a single seed."""
    if min(len(values), len(others)) < 2:
        return None
    if values is others:
        return 1.0, 1.0
    sample = [values[seed] for seed in sorted(values)]
    other_sample = [others[seed] for seed in sorted(others)]
    paired = values.keys() == others.keys()
    return stats.compute_ratio_interval(sample, other_sample, paired, censored_at=censored_at, resolution=resolution)


def is_significantly_faster(result: AlgorithmSummary, other: AlgorithmSummary, resolution: float) -> bool:
    """Return whether the 95% confidence interval for the speedup of `result` over `other` is entirely above 1.

    The medians must also differ by more than `resolution` seconds. With a single seed there is no interval, so the
    observed times are compared and the caller must report that the variance is unknown.
    """
    if math.isinf(other.time.value) and other.bounds.value < result.time.value:
        return False
    interval = compute_speedup_interval(result, other)
    if interval:
        significant = interval[0] > 1
    else:
        significant = result.time.high < other.time.low
    return significant and other.time.value - result.time.value > resolution


def find_leaders(summary: Summary) -> list[AlgorithmSummary]:
    """Return the fastest algorithm and any that are not significantly slower; empty if all miss the target."""
    if not summary.ranked:
        return []
    first, *others = summary.ranked
    if math.isinf(first.time.value):
        return []
    return [first, *(other for other in others if not is_significantly_faster(first, other, summary.resolution))]


def describe_interval(num_seeds: int) -> str:
    """Describe the interval that an `Estimate` has for up to `num_seeds` seeds."""
    if num_seeds <= stats.MAX_RANGE_SEEDS:
        return "the range over seeds"
    return f"the 95% confidence interval (the range for up to {stats.MAX_RANGE_SEEDS} seeds)"


def compute_estimate(values: Iterable[float], kind: str = "median") -> Estimate:
    """Compute the median or mean of `values` and its interval."""
    sample = list(values)
    statistic = stats.mean if kind == "mean" else stats.median
    value = statistic(np.array([sample], np.float64))[0]
    low, high = stats.compute_interval(sample, statistic)
    return Estimate(float(value), low, high)
