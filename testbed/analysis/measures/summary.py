"""Per-algorithm summary statistics of an experiment, aggregated over seeds.

A run that misses the target is right-censored at the horizon and is treated as infinitely long in medians.
"""

from __future__ import annotations

import math
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field, replace
from functools import partial

import numpy as np
import pandas as pd

from testbed.analysis.algorithm_names import get_display_names
from testbed.analysis.measures import confidence_intervals as stats
from testbed.analysis.measures.curves import RUN_KEY, compute_target_scores, reject_harder_targets
from testbed.analysis.measures.energy import compute_energy
from testbed.analysis.measures.milestones import ENERGY, EPOCH_TIME, milestones
from testbed.analysis.measures.network_bytes import get_network_messages
from testbed.analysis.measures.outages import get_worker_downtime
from testbed.analysis.measures.payload_caveats import list_payload_warnings
from testbed.analysis.measures.phases import Downtime, compute_mean_phases
from testbed.analysis.measures.program_usage import describe_usage, get_active_ends, list_program_warnings
from testbed.analysis.measures.replicas import ReplicaStats, ScoreOutcome, compare_scores, summarise_replicas
from testbed.analysis.measures.resilience import Incidents, OutageStats, find_incidents, summarise_outages
from testbed.analysis.measures.run_status import describe_degraded_runs, describe_excluded_runs, list_unfinished
from testbed.analysis.measures.sanity_checks import format_delivery_warning
from testbed.analysis.measures.sim_caveats import format_sim_caveat, list_ignored_settings
from testbed.analysis.measures.speedup import Speedup, compare_times, compute_ratio, find_slowest, scale_resolution
from testbed.analysis.measures.stalls import Stall
from testbed.analysis.measures.timing_caveats import collect_scale_errors, count_degraded
from testbed.record.results import Results
from testbed.record.scale_error import ScaleEstimate
from testbed.record.tables import EXIT_CODE
from testbed.spec.horizon import CONSENSUS, Horizon
from testbed.spec.metric import METRICS, Metric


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
    """The outcome under both values of `horizon.score`; empty unless every worker has its own model."""
    incidents: Incidents = field(default_factory=Incidents)
    """Stalls, ignored workers and nodes that could not rejoin."""
    outages: OutageStats | None = None
    """Recovery times and lost work. None if no host failed."""


@dataclass(frozen=True)
class Summary:
    """Comparison of the algorithms in an experiment."""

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
    sim_caveat: str = ""
    """Note on the accuracy of the simulation. Empty if no run was simulated."""
    version_warnings: tuple[str, ...] = ()
    """Warnings about runs produced by a different code version."""
    delivery_warning: str = ""
    """Warning about algorithms that never delivered a model, or an empty string."""
    ignored_settings: tuple[str, ...] = ()
    """Network settings that the simulator ignored, as named in experiment files."""
    score: str = CONSENSUS
    """Scoring mode used to rank decentralised algorithms."""
    sustain: int = 1
    """The number of consecutive evaluations that must meet the target."""
    scale_errors: Mapping[str, ScaleEstimate] = field(default_factory=dict)
    """The estimated error of `workload.scale` for each scaled algorithm."""
    degraded_counts: Mapping[str, int] = field(default_factory=dict)
    """The number of degraded runs of each algorithm."""
    payload_warnings: tuple[str, ...] = ()
    """Warnings about message sizes that do not match the payload model."""
    program_usage: tuple[str, ...] = ()
    """Steps, compute time and traffic of each host, one line for each entry that runs programs."""
    program_warnings: tuple[str, ...] = ()
    """Warnings about programs, such as hosts that trained without communicating."""
    display_names: Mapping[str, str] = field(default_factory=dict)
    """Display name of each algorithm label."""

    def with_display_names(self) -> Summary:
        """Return a copy for titles and captions, with labels replaced by display names. Warnings keep their labels."""

        def rename(label: str) -> str:
            return self.display_names.get(label, label)

        return replace(
            self,
            baseline=rename(self.baseline),
            algorithms=tuple(replace(result, algorithm=rename(result.algorithm)) for result in self.algorithms),
            unfinished=tuple(map(rename, self.unfinished)),
            end_times={rename(label): time for label, time in self.end_times.items()},
            completion_times={rename(label): time for label, time in self.completion_times.items()},
        )

    @property
    def ranked(self) -> tuple[AlgorithmSummary, ...]:
        """All algorithms except no-communication baselines, fastest first."""
        return tuple(result for result in self.algorithms if not result.is_control)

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
        return {(label, seed): stall for label, entry in self.incidents.items() for seed, stall in entry.stalls.items()}

    def get_curve_end(self, label: str) -> float:
        """Return the time in seconds at which an algorithm's last run ended or stalled."""
        entry = self.incidents.get(label, Incidents())
        if entry.stalls and len(entry.stalls) == entry.num_seeds:
            return max(stall.time for stall in entry.stalls.values())
        return self.end_times.get(label, self.horizon)

    def get_stall_points(self, steps: pd.DataFrame) -> dict[str, list[tuple[float, float]]]:
        """Return the stall time and the last score in `steps` of each algorithm's stalled runs."""
        points: dict[str, list[tuple[float, float]]] = {}
        for (label, seed), stall in self.stalls.items():
            if len(scores := steps["score"][(steps["algorithm"] == label) & (steps["seed"] == seed)]):
                points.setdefault(label, []).append((stall.time, float(scores.iloc[-1])))
        return points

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
        return self.metric.format_value(self.target)


def summarise(results: Results, baseline: str | None = None) -> Summary:
    """Summarise the finished runs of an experiment.

    Args:
        results: Runs of the experiment.
        baseline: Label of the reference algorithm for speedups. Defaults to the slowest algorithm.

    Raises:
        ValueError: If the runs have no spec, have different horizons or stopped at an easier target, or if `baseline`
            has no finished run.
    """
    settings = _get_common_horizon(results)
    metric, target, horizon = METRICS[settings.metric], settings.target, settings.time
    reject_harder_targets(results, [target])
    steps = compute_target_scores(results)
    limits, sent = get_time_limits(results, horizon), get_network_messages(results)
    downtime = get_worker_downtime(results)
    unranked = [
        _summarise_algorithm(results, str(label), steps, per_run, sent, limits[str(label)], downtime)
        for label, per_run in milestones(results, steps=steps).groupby("algorithm", sort=False)
    ]
    incidents = find_incidents(results)
    outages = summarise_outages(results, incidents)
    unranked = [
        replace(row, incidents=incidents.get(row.algorithm, Incidents()), outages=outages.get(row.algorithm))
        for row in unranked
    ]
    ranked = sorted(unranked, key=partial(_rank_key, metric))
    base = _select_baseline([result for result in ranked if baseline or not result.is_control], baseline)
    return Summary(
        experiment=results.experiment,
        metric=metric,
        target=target,
        horizon=horizon,
        resolution=max(get_time_resolution(results, label) for label, _ in results.specs),
        baseline="" if base is None else base.algorithm,
        algorithms=tuple(
            replace(result, speedup=None if base is None or result.is_control else compute_speedup(result, base))
            for result in ranked
        ),
        excluded=tuple(describe_excluded_runs(results)),
        unfinished=tuple(label for label in list_unfinished(results) if label not in results.controls),
        degraded=tuple(describe_degraded_runs(results)),
        num_runs=len(results.runs),
        end_times=_get_end_times(results),
        completion_times=_compute_completion_times(results),
        sim_caveat=format_sim_caveat(results),
        version_warnings=results.warnings,
        scale_errors=collect_scale_errors(results),
        payload_warnings=tuple(list_payload_warnings(results)),
        program_usage=tuple(describe_usage(results)),
        program_warnings=tuple(list_program_warnings(results)),
        degraded_counts=count_degraded(results),
        delivery_warning=format_delivery_warning(results),
        ignored_settings=list_ignored_settings(results),
        score=settings.score,
        sustain=settings.sustain,
        display_names=get_display_names(results),
    )


def compute_speedup(result: AlgorithmSummary, base: AlgorithmSummary) -> Speedup | None:
    """Return the speedup of `result` over `base` in time to target, or None if it is undetermined.

    Runs are paired if both algorithms have the same seeds.
    """
    speedup = compare_times(result.time.value, base.time.value, (result.limit, base.limit))
    if speedup is None or speedup.bound:
        return speedup
    return replace(speedup, interval=compute_speedup_interval(result, base))


def compute_speedup_interval(result: AlgorithmSummary, base: AlgorithmSummary) -> tuple[float, float] | None:
    """Return the 95% confidence interval for the speedup of `result` over `base`, or None for a single seed."""
    censored_at = result.censored_at, base.censored_at
    return _compute_ci(result.times, base.times, censored_at, (result.resolution, base.resolution))


def compute_energy_ratio(result: EnergyUsage, base: EnergyUsage) -> Speedup:
    """Return the energy-to-target ratio `base` / `result`. Both medians must be finite."""
    factor = compute_ratio(result.to_target.value, base.to_target.value)
    resolution = result.resolution, base.resolution
    return Speedup(factor, interval=_compute_ci(result.by_seed, base.by_seed, resolution=resolution))


def compute_epoch_speedup(result: AlgorithmSummary, base: AlgorithmSummary) -> Speedup | None:
    """Return the speedup of `result` over `base` in time per epoch, or None if either time is unknown."""
    if result.epoch is None or base.epoch is None:
        return None
    return Speedup(base.epoch.value / result.epoch.value, interval=_compute_ci(result.epoch_times, base.epoch_times))


def _compute_ci(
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
    samples = [[by_seed[seed] for seed in sorted(by_seed)] for by_seed in (values, others)]
    paired = values.keys() == others.keys()
    return stats.compute_ratio_interval(samples[0], samples[1], paired, censored_at=censored_at, resolution=resolution)


def _get_end_times(results: Results) -> dict[str, float]:
    """Return the end time in seconds of each algorithm's last run, for runs that can stop early."""
    latest: dict[str, float] = {}
    for (label, _), end in results.ends.items():
        latest[label] = max(end, latest.get(label, 0.0))
    return latest


def get_time_limits(results: Results, horizon: float) -> dict[str, float]:
    """Return each algorithm's time limit in seconds: the horizon, or the end of its last run if that is earlier."""
    ends = _get_end_times(results)
    early_ends = {label: float(f"{end:.3g}") for label, end in ends.items() if end < horizon}
    return {label: early_ends.get(label, horizon) for label in results.algorithms}


def get_time_resolution(results: Results, label: str) -> float:
    """Return an algorithm's evaluation interval in seconds; 0 for programs, which report their own times."""
    runs = (run for (name, _), run in results.specs.items() if name == label and not run.algorithm.programs)
    return max((run.horizon.evaluate_every for run in runs), default=0.0)


def get_censoring_time(results: Results, runs: pd.DataFrame, horizon: float) -> float:
    """Return the earliest end, in seconds, among the `runs` (rows of `milestones`) that missed the target."""
    missed = runs[runs["time"] == math.inf][RUN_KEY].itertuples(index=False, name=None)
    unconfirmed = (results.horizon.sustain - 1) * results.horizon.evaluate_every  # too late to sustain the target
    return max(0.0, min([horizon, *(results.ends.get(run, horizon) for run in missed)]) - unconfirmed)


def _compute_completion_times(results: Results) -> dict[str, float]:
    """Return the median exit time of the last program for each label, in ascending order."""
    exit_times = results.notes[results.notes["name"] == EXIT_CODE].groupby(RUN_KEY)["time"].max()
    medians = {str(label): stats.sample_median(times) for label, times in exit_times.groupby("algorithm")}
    return dict(sorted(medians.items(), key=lambda item: item[1]))


def compute_estimate(values: Sequence[float], kind: str = "median") -> Estimate:
    """Compute the median or mean of `values` and its interval."""
    statistic = stats.mean if kind == "mean" else stats.median
    return Estimate(float(statistic(np.array([values], np.float64))[0]), *stats.compute_interval(values, statistic))


def _get_common_horizon(results: Results) -> Horizon:
    """Return the horizon, which must be the same for all runs."""
    horizons = {run.horizon for run in results.specs.values()}
    if len(horizons) != 1:
        problem = "no run has a spec.yaml" if not horizons else f"horizons differ: {sorted(horizons, key=repr)}"
        raise ValueError(f"cannot compare {results.experiment}: {problem}")
    return horizons.pop()


def _rank_key(metric: Metric, result: AlgorithmSummary) -> tuple[bool, float, float, str]:
    final = result.final.value if result.final else metric.worst_value
    return result.is_control, result.time.value, -final if metric.higher_is_better else final, result.algorithm


def _summarise_algorithm(
    results: Results,
    label: str,
    steps: pd.DataFrame,
    per_run: pd.DataFrame,
    sent: pd.DataFrame,
    limit: float,
    downtime: Downtime,
) -> AlgorithmSummary:
    """Summarise one algorithm from its `milestones` rows and the experiment's inter-host messages."""
    horizon, metric = results.horizon.time, METRICS[results.horizon.metric]
    times = dict(zip(per_run["seed"], per_run["time"], strict=True))
    final = steps[steps["algorithm"] == label].groupby("seed")["score"].last()
    metrics = results.metrics[(results.metrics["algorithm"] == label) & (results.metrics["time"] <= horizon)]
    spans, messages = (frame[frame["algorithm"] == label] for frame in (results.spans, results.messages))
    total = sent[sent["algorithm"] == label].groupby("seed")["bytes"].sum().reindex(per_run["seed"], fill_value=0)
    epochs = per_run.set_index("seed")[EPOCH_TIME] if EPOCH_TIME in per_run else pd.Series(dtype=np.float64)
    epochs = epochs[np.isfinite(epochs)]
    return AlgorithmSummary(
        algorithm=label,
        num_seeds=len(times),
        num_reached=sum(map(math.isfinite, times.values())),
        time=compute_estimate([*times.values()]),
        times=times,
        speedup=None,
        total_bytes=None if messages.empty else _finite_median(total),  # None means not recorded
        bytes_to_target=_finite_median(per_run["bytes"]),
        rounds=_finite_median(per_run["rounds"]),
        samples=_finite_median(per_run["samples"]),
        final=None if final.empty else compute_estimate([float(value) for value in final], "mean"),
        replicas=summarise_replicas(metrics, metric),
        phase_fractions=compute_mean_phases(spans, messages, horizon, get_active_ends(results), downtime),
        energy=_summarise_energy(results, label, per_run, horizon),
        epoch=None if epochs.empty else compute_estimate(epochs.tolist()),
        epoch_times=epochs.to_dict(),
        limit=limit,
        is_control=label in results.controls,
        scores=compare_scores(metrics, results.horizon),
        censored_at=get_censoring_time(results, per_run, horizon),
        resolution=get_time_resolution(results, label),
    )


def _finite_median(values: pd.Series[float]) -> float | None:
    """Return the median over seeds, or None if at least half of the values are censored."""
    value = stats.sample_median(values)
    return value if math.isfinite(value) else None


def _summarise_energy(results: Results, label: str, per_run: pd.DataFrame, horizon: float) -> EnergyUsage | None:
    """Summarise an algorithm's energy usage, or return None if no power model is configured."""
    if ENERGY not in per_run:
        return None
    by_seed = dict(zip(per_run["seed"], per_run[ENERGY], strict=True))
    ends = results.ends
    totals = [float(compute_energy(results, label, seed, [ends.get((label, seed), horizon)])[0]) for seed in by_seed]
    to_target = compute_estimate([*by_seed.values()])
    time = stats.sample_median(per_run["time"])
    resolution = scale_resolution(get_time_resolution(results, label), time, to_target.value)
    return EnergyUsage(to_target, by_seed, compute_estimate(totals).value, resolution)


def _select_baseline(ranked: Sequence[AlgorithmSummary], name: str | None) -> AlgorithmSummary | None:
    """Return the named algorithm, or by default the slowest. Return None if `ranked` is empty."""
    if not ranked:
        return None
    if name is None:
        times = {result.algorithm: result.time.value for result in reversed(ranked)}  # the lowest rank wins ties
        name = find_slowest(times, {result.algorithm: result.limit for result in ranked})
    for result in ranked:
        if result.algorithm == name:
            return result
    raise ValueError(f"baseline {name!r} has no finished run; choose one of {[result.algorithm for result in ranked]}")
