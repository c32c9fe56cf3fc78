"""The comparison of an experiment's algorithms: statistics, curves and caveats, each computed once, on first use.

Every output formats a `Comparison`, so outputs cannot disagree. A sweep is a list of them with axis values.
"""

from __future__ import annotations

import math
from collections.abc import Iterable, Sequence
from dataclasses import astuple, dataclass, field, replace
from functools import cached_property, partial

import numpy as np
import pandas as pd

from testbed.analysis.algorithm_names import get_display_names
from testbed.analysis.bottleneck.bottleneck import MIN_SLOWDOWN, Bottleneck, find_bottleneck, find_step_bottleneck
from testbed.analysis.checks.buffers import may_need_tuned_buffers
from testbed.analysis.checks.learning import check_learning
from testbed.analysis.checks.registry import find_caveats, format_cell
from testbed.analysis.checks.simulation import format_sim_caveat, list_ignored_settings
from testbed.analysis.measures import confidence_intervals as stats
from testbed.analysis.measures.contributions import list_counted_runs
from testbed.analysis.measures.curves import (
    RUN_KEY,
    add_bytes_sent,
    add_progress,
    compute_lower_bounds,
    compute_mean_curve,
    compute_target_scores,
    get_metric,
)
from testbed.analysis.measures.delivery import may_be_undelivered
from testbed.analysis.measures.energy import add_energy, compute_energy
from testbed.analysis.measures.epochs import get_epoch_sizes
from testbed.analysis.measures.job_cost import JobCost, compute_job_cost, summarise_job_costs
from testbed.analysis.measures.milestones import ENERGY, EPOCH_TIME, list_quantities, milestones
from testbed.analysis.measures.network_bytes import get_network_messages
from testbed.analysis.measures.outages import get_worker_downtime, has_failures
from testbed.analysis.measures.phases import (
    compute_mean_phases,
    compute_worker_breakdown,
)
from testbed.analysis.measures.program_usage import describe_usage, get_active_ends, list_silent_programs, read_timings
from testbed.analysis.measures.replicas import ScoreOutcome, compare_scores, summarise_replicas
from testbed.analysis.measures.resilience import Incidents, find_incidents, summarise_outages
from testbed.analysis.measures.retarget import retarget
from testbed.analysis.measures.run_status import (
    count_degraded,
    describe_degraded_runs,
    describe_excluded_runs,
    list_unfinished,
)
from testbed.analysis.measures.run_times import (
    compute_completion_times,
    get_common_horizon,
    get_early_ends,
    get_end_times,
    get_time_limits,
    get_time_resolution,
)
from testbed.analysis.measures.sequential import SequentialTest
from testbed.analysis.measures.speedup import compute_ratio, find_slowest, scale_resolution
from testbed.analysis.measures.stalls import truncate_at_stalls
from testbed.analysis.measures.stragglers import StragglerStats, analyse_stragglers
from testbed.analysis.measures.summary import (
    AlgorithmSummary,
    EnergyUsage,
    Estimate,
    Summary,
    compute_estimate,
    compute_ratio_interval,
    compute_speedup,
    compute_speedup_interval,
)
from testbed.analysis.measures.time_intervals import FloatArray
from testbed.analysis.sweep import AxisValues, SweepSummary, build_sweep_summary
from testbed.analysis.text.failures import format_stalls
from testbed.record.caveat import Caveat
from testbed.record.host_usage import StepTiming
from testbed.record.results import Results
from testbed.record.scale_error import ScaleEstimate
from testbed.spec.horizon import AVERAGE, WORKERS
from testbed.spec.metric import METRICS, Metric
from testbed.spec.note_names import ACCEPTED
from testbed.spec.pricing import Pricing

NOT_ESTIMATED = ScaleEstimate(unknown="it is estimated only when the experiment file is given")
FRAME_COLUMNS = (
    "algorithm", "target", "quantity", "seeds", "reached", "median", "low", "high", "factor", "factor_low",
    "factor_high", "baseline",
)  # fmt: skip


@dataclass(frozen=True)
class Curve:
    """An algorithm's score as a step function of `x`: the mean, range and median over seeds."""

    label: str
    num_seeds: int
    x: FloatArray
    mean: FloatArray
    low: FloatArray
    high: FloatArray
    median: FloatArray = field(default_factory=lambda: np.empty(0))
    """The line that figures draw, because times to target are medians too. Defaults to `mean`."""

    def __post_init__(self) -> None:
        if not len(self.median):
            object.__setattr__(self, "median", self.mean)

    def downsample(self, max_points: int) -> Curve:
        """Keep at most `max_points` evenly spaced points, including the first and last."""
        kept = np.linspace(0, len(self.x) - 1, min(max_points, len(self.x))).round().astype(int)
        columns = (values[kept] for values in (self.x, self.mean, self.low, self.high, self.median))
        return Curve(self.label, self.num_seeds, *columns)


class Comparison:
    """Comparison of the finished runs in `results`.

    Speedups are relative to the algorithm labelled `baseline`. It defaults to the slowest, which may be one that misses
    the target. `caveats` replaces the checks, for results that represent a whole sweep.
    """

    def __init__(self, results: Results, baseline: str = "", caveats: Iterable[Caveat] | None = None) -> None:
        self.results, self._baseline = results, baseline
        self._steps: dict[str, pd.DataFrame] = {}
        self._curves: dict[str, list[Curve]] = {}
        if caveats is not None:
            self.caveats = tuple(caveats)

    @staticmethod
    def of(source: Results | Comparison, baseline: str = "") -> Comparison:
        """Compare results. A comparison is returned as it is, unless `baseline` asks for another."""
        if not isinstance(source, Comparison):
            return Comparison(source, baseline)
        return source if baseline in ("", source._baseline) else Comparison(source.results, baseline)

    def with_targets(self, targets: Sequence[float]) -> list[Comparison]:
        """Return a comparison for each target, all with the baseline of the first; just this one if there are none."""
        if not targets or not self.results.specs:
            return [self]
        first, *others = (
            retarget(self.results, self.results.horizon.metric, value) for value in dict.fromkeys(targets)
        )
        comparison = Comparison(first, self._baseline)
        return [comparison, *(Comparison(results, comparison.baseline) for results in others)]

    @cached_property
    def summary(self) -> Summary:
        """All statistics and caveats, in a form that can be stored."""
        return summarise(self)

    @cached_property
    def caveats(self) -> tuple[Caveat, ...]:
        """Everything that a reader of the results should know, most severe first."""
        return find_caveats(self)

    @cached_property
    def steps(self) -> pd.DataFrame:
        """The score of every run at each evaluation; see `compute_target_scores`."""
        return compute_target_scores(self.results)

    @cached_property
    def scores(self) -> dict[str, dict[str, ScoreOutcome]]:
        """Each algorithm's outcome by the average and by the models that are held; see `compare_scores`."""
        results, horizon, scores = self.results, self.results.horizon, {}
        ends = get_active_ends(results)
        metrics = results.metrics[results.metrics["time"] <= horizon.time]
        for label in self.ranking:
            own_ends = {seed: end for (name, seed), end in ends.items() if name == label}
            scores[label] = compare_scores(metrics[metrics["algorithm"] == label], horizon, own_ends)
        return scores

    @cached_property
    def milestones(self) -> pd.DataFrame:
        """The cost of reaching the target in every run; see `milestones`."""
        return milestones(self.results, steps=self.steps if self.results.specs else None)

    @cached_property
    def _by_seed(self) -> dict[str, dict[str, dict[int, float]]]:
        """The values in `milestones`, by label, quantity and seed."""
        names, groups = list_quantities(self.results), self.milestones.groupby("algorithm", sort=False)
        return {
            str(label): {name: dict(zip(rows["seed"], rows[name], strict=True)) for name in names}
            for label, rows in groups
        }

    @cached_property
    def costs(self) -> dict[str, dict[str, Estimate]]:
        """The median of each quantity in `milestones`, by label and quantity."""
        return {
            label: {name: compute_estimate(values.values()) for name, values in row.items()}
            for label, row in self._by_seed.items()
        }

    @cached_property
    def _timings(self) -> dict[tuple[str, int], StepTiming]:
        return read_timings(self.results)

    @cached_property
    def _sequential(self) -> SequentialTest | None:
        rule = self.results.stopping_rule
        num_ranked = len(set(self.results.algorithms) - set(self.results.controls))
        return SequentialTest(rule, num_ranked) if rule else None

    @cached_property
    def _ranking(self) -> list[AlgorithmSummary]:
        ranking = map(self._summarise_costs, self.costs)
        return sorted(ranking, key=lambda row: _rank_key(METRICS[self.results.horizon.metric], row))

    @cached_property
    def baseline(self) -> str:
        """Label of the reference algorithm for speedups. Empty if only controls have finished."""
        if self._baseline and self.costs and self._baseline not in self.costs:
            raise ValueError(f"baseline {self._baseline!r} has no finished run; choose one of {list(self.costs)}")
        ranked = [row for row in reversed(self._ranking) if row.is_ranked]  # the lowest rank wins ties
        slowest = find_slowest(
            {row.algorithm: row.time.value for row in ranked}, {row.algorithm: row.bounds.value for row in ranked}
        )
        return self._baseline if self._baseline in self.costs else slowest

    @cached_property
    def ranking(self) -> dict[str, AlgorithmSummary]:
        """Costs, final scores and speedups by label, fastest first. `summary` adds statistics that take longer."""
        rows = {row.algorithm: row for row in self._ranking}
        base = rows.get(self.baseline)
        return {
            label: replace(row, speedup=compute_speedup(row, base))
            if base and base.is_ranked and row.is_ranked
            else row
            for label, row in rows.items()
        }

    @cached_property
    def incidents(self) -> dict[str, Incidents]:
        """Stalls, ignored workers and similar events of each algorithm that has any."""
        return find_incidents(self.results)

    @cached_property
    def ignored_settings(self) -> tuple[str, ...]:
        """Network settings that the simulator ignored."""
        return list_ignored_settings(self.results)

    @cached_property
    def scale_errors(self) -> dict[str, ScaleEstimate]:
        """Estimated scaling errors by label, for scaled algorithms that communicate and have a finished run."""
        done = set(self.results.done["algorithm"]) - set(self.results.controls)
        return {
            label: self.results.scale_errors.get(run.algorithm.label, NOT_ESTIMATED)
            for (label, _), run in self.results.specs.items()
            if run.workload.scale != 1 and label in done
        }

    @cached_property
    def epochs_to_target(self) -> dict[str, tuple[dict[int, float], Estimate]]:
        """The epochs to target of each seed and their median, for the algorithms whose epoch time is known."""
        by_run = (self.milestones.set_index(RUN_KEY)["samples"] / get_epoch_sizes(self.results)).to_dict()
        epochs = {label: {seed: by_run[label, seed] for seed in row.epoch_times} for label, row in self.ranking.items()}
        return {label: (values, compute_estimate(values.values())) for label, values in epochs.items() if values}

    @cached_property
    def worker_phases(self) -> pd.DataFrame:
        """Each worker's fraction of time in each phase; see `compute_worker_breakdown`."""
        return compute_worker_breakdown(self.results, self.results.horizon.time)

    @cached_property
    def wait_times(self) -> dict[str, StragglerStats]:
        """The waiting time of each algorithm, attributed to the workers that caused it."""
        results, spans = self.results, self.results.spans
        messages = results.messages.astype({"source": "category", "target": "category"})  # faster to filter by node
        analyse = partial(analyse_stragglers, horizon=results.horizon.time, ends=results.ends)
        return {
            label: analyse(spans[spans["algorithm"] == label], messages[messages["algorithm"] == label])
            for label in self.worker_phases["algorithm"].unique()
        }

    @cached_property
    def bottlenecks(self) -> dict[str, Bottleneck]:
        """What limits each algorithm until it reaches the target, fastest first.

        Controls are omitted, and so are algorithms that stall or diverge instead. If nothing was learned, all are.
        """
        if any(check_learning(self)):
            return {}
        results, ends, found = self.results, self.results.ends, {}
        for label, row in self.ranking.items():
            times = {seed: min(time, ends.get((label, seed), row.limit)) for seed, time in row.times.items()}
            incidents = self.incidents.get(label, Incidents())
            if row.is_control or (not row.num_reached and (incidents.divergences or incidents.stalls)):
                continue
            if results.lacks_dataset:  # there is no target, so the whole run counts
                times = {seed: ends.get((label, seed), row.limit) for seed in row.times}
            if row.timing and not results.lacks_dataset:
                network = next(iter(self.results.specs.values())).network
                found[label] = find_step_bottleneck(row.timing, network.has_unknown_routes)
            elif item := find_bottleneck(results, label, times, self._compare_samples(label)):
                found[label] = item
        return found

    @cached_property
    def display_names(self) -> dict[str, str]:
        """The name of each label in everything that people read."""
        return get_display_names(self.results)

    @cached_property
    def frame(self) -> pd.DataFrame:
        """One row per algorithm and quantity; see `testbed.analysis.exports.comparison_frame`."""
        results, base, rows = self.results, self.baseline or next(reversed(self.ranking), ""), []
        for label, costs in self.costs.items():
            for quantity, estimate in costs.items():
                values = self._by_seed[label][quantity].values()
                numbers = len(values), sum(map(math.isfinite, values)), *astuple(estimate)
                factors = self._compute_factors(label, base, quantity)
                rows.append([label, results.horizon.target, quantity, *numbers, *factors, base])
        frame = pd.DataFrame(rows, columns=list(FRAME_COLUMNS))
        labels = frame["algorithm"]
        frame = frame.assign(left_out=", ".join(self.ignored_settings), degraded=labels.map(count_degraded(results)))
        if has_failures(results):
            entries = [self.incidents.get(label, Incidents()) for label in labels]
            frame = frame.assign(stalled=[len(item.stalls) for item in entries], stall=[*map(format_stalls, entries)])
        if results.specs and results.horizon.score == AVERAGE:
            held = {label: scores[WORKERS].final for label, scores in self.scores.items() if scores}
            frame = frame.assign(score=AVERAGE, final_held=[held.get(label, math.nan) for label in labels])
        return frame.assign(caveats=[format_cell(self.caveats, label) for label in labels])

    def get_steps(self, x: str) -> pd.DataFrame:
        """Return `steps` with the column `x`: time (ending at stalls), sent (bytes), rounds, samples or energy."""
        if x not in self._steps:
            if x == "time":
                self._steps[x] = truncate_at_stalls(self.steps, self.summary.stalls)
            elif x == "sent":
                self._steps[x] = add_bytes_sent(self.steps, get_network_messages(self.results))
            elif x == ENERGY:
                self._steps[x] = add_energy(self.steps, self.results)
            else:
                self._steps[x] = add_progress(self.steps, self.results.metrics)
        return self._steps[x]

    def get_curves(self, x: str) -> list[Curve]:
        """Return the learning curves against a column of `get_steps`.

        A curve against time ends with the algorithm's last run. Others omit 0 and end with the shortest run.
        """
        if x not in self._curves:
            curves = []
            for label, runs in self.get_steps(x).groupby("algorithm", sort=False):
                points = np.unique(runs[x].to_numpy(float))
                if x == "time":
                    points = np.union1d(points, [self.summary.get_curve_end(str(label))])
                else:
                    points = points[(points > 0) & (points <= runs.groupby("seed")[x].max().min())]
                if len(curve := compute_mean_curve(runs, points, x)):
                    columns = (curve[name].to_numpy(float) for name in (x, "mean", "low", "high", "median"))
                    curves.append(Curve(str(label), runs["seed"].nunique(), *columns))
            self._curves[x] = curves
        return self._curves[x]

    def _summarise_costs(self, label: str) -> AlgorithmSummary:
        results, runs, costs, horizon = self.results, self._by_seed[label], self.costs[label], self.results.horizon.time
        epochs = {seed: time for seed, time in runs.get(EPOCH_TIME, {}).items() if math.isfinite(time)}
        medians = {name: cost.value for name, cost in costs.items() if math.isfinite(cost.value)}
        times, ends, steps = runs["time"], get_early_ends(results), self.steps[self.steps["algorithm"] == label]
        missed = {seed: ends.get((label, seed), horizon) for seed, time in times.items() if time == math.inf}
        final = steps.groupby("seed")["score"].last()
        timings = [timing for (name, _), timing in self._timings.items() if name == label]
        unconfirmed = (results.horizon.sustain - 1) * results.horizon.evaluate_every  # too late to sustain the target
        return AlgorithmSummary(
            algorithm=label,
            num_seeds=len(times),
            num_reached=sum(map(math.isfinite, times.values())),
            time=costs["time"],
            times=times,
            bytes_to_target=medians.get("bytes"),
            rounds=medians.get("rounds"),
            samples=medians.get("samples"),
            final=None if final.empty else compute_estimate(final, "mean"),
            epoch=compute_estimate(epochs.values()) if epochs else None,
            epoch_times=epochs,
            limit=get_time_limits(results, horizon)[label],
            timing=sorted(timings, key=lambda item: item.seconds)[len(timings) // 2] if timings else None,
            is_control=label in results.controls,
            lacks_metrics=label in list_silent_programs(results) or (results.lacks_dataset and not timings),
            censored_at=max(0.0, min([horizon, *missed.values()]) - unconfirmed),
            censored=compute_lower_bounds(steps, missed, results.horizon.target, METRICS[results.horizon.metric]),
            resolution=get_time_resolution(results, label),
            sequential=self._sequential,
            speedup=None, total_bytes=None, replicas=None, phase_fractions=None,
        )  # fmt: skip

    def _compare_samples(self, label: str) -> Bottleneck:
        """Return the bottleneck of an algorithm if it never waited: compute, or more samples than the fastest needs."""
        needed = {name: row.samples for name, row in self.ranking.items() if row.samples and not row.is_control}
        if not needed:
            misses = math.isinf(self.ranking[label].time.value) and label in set(self.steps["algorithm"])
            return Bottleneck("samples" if misses else "compute")
        best, metrics = next(iter(needed)), self.results.metrics
        totals = metrics[metrics["algorithm"] == label].groupby("seed")["samples"].max()
        used = needed.get(label) or totals.clip(upper=pd.Series(self._by_seed[label]["samples"])).median()
        ratio = used / needed[best]
        return Bottleneck("samples", subject=best, value=ratio) if ratio >= MIN_SLOWDOWN else Bottleneck("compute")

    def _get_resolution(self, label: str, quantity: str) -> float:
        """Return the amount of a quantity that accumulates between two evaluations."""
        step, costs = 0.0 if quantity == EPOCH_TIME else self.ranking[label].resolution, self.costs[label]
        return step if quantity == "time" else scale_resolution(step, costs["time"].value, costs[quantity].value)

    def _compute_factors(self, label: str, base: str, quantity: str) -> tuple[float, float, float]:
        """Return the ratio of the baseline's median to the algorithm's, and its confidence interval."""
        row, reference = self.ranking[label], self.ranking[base]
        median, base_median = (self.costs[name][quantity].value for name in (label, base))
        undefined = row.speedup is None if quantity == "time" else math.isinf(median) and math.isinf(base_median)
        if undefined or row.is_control:
            return math.nan, math.nan, math.nan
        values, others = (self._by_seed[name][quantity] for name in (label, base))
        censored_at = (row.censored_at, reference.censored_at) if quantity == "time" else (0.0, 0.0)
        resolution = self._get_resolution(label, quantity), self._get_resolution(base, quantity)
        interval = (1.0, 1.0) if label == base else compute_ratio_interval(values, others, censored_at, resolution)
        if quantity == "time" and row.sequential:
            interval = compute_speedup_interval(row, reference)
        return compute_ratio(median, base_median), *(interval or (0.0, math.inf))

    def _summarise_job(self, label: str) -> JobCost | None:
        if self.results.pricing == Pricing():
            return None
        costs = [
            compute_job_cost(self.results, label, seed, time, self._timings.get((label, seed)))
            for seed, time in self.ranking[label].times.items()
        ]
        return summarise_job_costs(costs)

    def _summarise_energy(self, label: str) -> EnergyUsage | None:
        if ENERGY not in self.costs[label]:
            return None
        results, ends, by_seed = self.results, self.results.ends, self._by_seed[label][ENERGY]
        totals = [
            compute_energy(results, label, seed, [ends.get((label, seed), results.horizon.time)])[0] for seed in by_seed
        ]
        return EnergyUsage(
            self.costs[label][ENERGY], by_seed, stats.sample_median(totals), self._get_resolution(label, ENERGY)
        )


def summarise(results: Results | Comparison, baseline: str | None = None) -> Summary:
    """Summarise the finished runs of an experiment. Outputs use `Comparison.summary`, which does so once.

    Raises:
        ValueError: If the runs have no spec or have different horizons, or if `baseline` has no finished run.
    """
    comparison = Comparison.of(results, baseline or "")
    results, caveats = comparison.results, comparison.caveats
    horizon, sent = get_common_horizon(results), get_network_messages(results)
    metric, outages = get_metric(results), summarise_outages(results, comparison.incidents)
    ends, downtime = get_active_ends(results), get_worker_downtime(results)

    def complete(row: AlgorithmSummary) -> AlgorithmSummary:
        label, tables = row.algorithm, (results.metrics, results.spans, results.messages, sent)
        metrics, spans, messages, remote = (frame[frame["algorithm"] == label] for frame in tables)
        metrics = metrics[metrics["time"] <= horizon.time]
        totals = remote.groupby("seed")["bytes"].sum().reindex(list(row.times), fill_value=0)
        return replace(
            row,
            total_bytes=None if messages.empty else stats.sample_median(totals),  # None means not recorded
            replicas=summarise_replicas(metrics, metric),
            phase_fractions=compute_mean_phases(spans, messages, horizon.time, ends, downtime),
            energy=comparison._summarise_energy(label),
            cost=comparison._summarise_job(label),
            scores=comparison.scores[label],
            incidents=comparison.incidents.get(label, Incidents()),
            outages=outages.get(label),
        )

    def get_texts(*kinds: str) -> tuple[str, ...]:
        return tuple(str(caveat) for caveat in caveats if caveat.kind in kinds)

    return Summary(
        experiment=results.experiment,
        metric=metric,
        target=horizon.target,
        horizon=horizon.time,
        resolution=max(get_time_resolution(results, label) for label, _ in results.specs),
        baseline=comparison.baseline,
        algorithms=tuple(map(complete, comparison.ranking.values())),
        excluded=tuple(describe_excluded_runs(results)),
        unfinished=tuple(label for label in list_unfinished(results) if label not in results.controls),
        degraded=tuple(describe_degraded_runs(results)),
        num_runs=len(results.runs),
        end_times=get_end_times(results),
        completion_times=compute_completion_times(results),
        scale_errors=comparison.scale_errors,
        program_usage=tuple(describe_usage(results)),
        degraded_counts=count_degraded(results),
        ignored_settings=comparison.ignored_settings,
        score=horizon.score,
        sustain=horizon.sustain,
        display_names=comparison.display_names,
        caveats=caveats,
        sim_caveat=format_sim_caveat(results),
        delivery_warning=format_delivery_warning(comparison),
        version_warnings=results.warnings,
        payload_warnings=get_texts("payload", "oversized"),
        program_warnings=get_texts("program"),
    )


def summarise_sweep(
    name: str, configs: Iterable[tuple[AxisValues, Results | Comparison]], caveats: Iterable[Caveat] = ()
) -> SweepSummary:
    """Summarise the configurations of a sweep, each of which has a finished run. `caveats` are added to theirs."""
    comparisons = ((values, Comparison.of(source)) for values, source in configs)
    return build_sweep_summary(name, [(values, item.results, item.summary) for values, item in comparisons], caveats)


def format_delivery_warning(results: Results | Comparison) -> str:
    """Return the caveat about undelivered or unevaluated models, or an empty string."""
    return "".join(str(item) for item in Comparison.of(results).caveats if item.kind in ("delivery", "snapshot"))


def needs_activity(results: Results) -> bool:
    """Return whether results that were loaded without spans and messages need them for their summary."""
    if results.lacks_dataset or results.pricing.prices:
        return True
    if has_failures(results) or list_counted_runs(results, [ACCEPTED]):
        return True
    return may_be_undelivered(results) or may_need_tuned_buffers(results)


def _rank_key(metric: Metric, result: AlgorithmSummary) -> tuple[bool, float, float, str]:
    final = result.final.value if result.final else metric.worst_value
    return not result.is_ranked, result.time.value, -final if metric.higher_is_better else final, result.algorithm
