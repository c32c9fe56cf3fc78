"""The variants of an experiment that `testbed what-if` runs, and the figures that it reads from their results."""

import math
from dataclasses import dataclass, replace

from testbed.analysis.bottleneck.transfer_limits import MAX_CONTROL_BYTES
from testbed.analysis.comparison import Comparison
from testbed.analysis.measures.cost.step_timings import read_timings
from testbed.analysis.measures.inference.confidence_intervals import compute_ratio_interval, sample_median
from testbed.analysis.measures.inference.speedup import Speedup, compare_times
from testbed.record.caveat import select_caveats
from testbed.record.results import Results
from testbed.record.tables import EXIT_CODE
from testbed.spec.horizon import STOP_GRACE_PERIOD
from testbed.spec.loader.experiment import Experiment
from testbed.spec.metric import METRICS, STEP_TIME
from testbed.spec.run import RunSpec
from testbed.spec.sections.horizon import MAX_DURATION

SCREENING_FRACTION = 0.2
"""Fraction of the unchanged run's samples that a screening run processes."""
MIN_ROUNDS = 10
"""Number of rounds that a screening run covers at least, if the unchanged run has as many."""
MAX_SLOWDOWN = 4
"""Slowdown up to which a screening run is given the time to finish."""


@dataclass(frozen=True)
class Times:
    """The times of one algorithm in seconds, in the order of its seeds. A run that missed the target has infinity."""

    measure: str
    values: list[float]
    lower_bound: float
    """A time that the median exceeds if it is infinite."""
    censored_at: float = 0.0
    resolution: float = 0.0

    @property
    def median(self) -> float:
        return sample_median(self.values)

    def compare(self, baseline: Times) -> Speedup | None:
        """Return the speedup over the same seeds of `baseline`, or None if both missed the target."""
        speedup = compare_times(self.median, baseline.median, (self.lower_bound, baseline.lower_bound))
        if speedup is None or speedup.bound or len(self.values) < 2:
            return speedup
        interval = compute_ratio_interval(
            self.values,
            baseline.values,
            paired=True,
            censored_at=(self.censored_at, baseline.censored_at),
            resolution=(self.resolution, baseline.resolution),
        )
        return replace(speedup, interval=interval)


def read_times(results: Results) -> Times:
    """Return the times to target of the only algorithm; for programs without metrics, their step or run times."""
    run = next(iter(results.specs.values()))
    horizon = run.horizon
    seeds = sorted(seed for _, seed in results.specs)
    if horizon.metric == STEP_TIME.name:
        steps = {seed: timing.seconds for (_, seed), timing in read_timings(results).items()}
        return Times("step time", [steps.get(seed, math.inf) for seed in seeds], lower_bound=0.0)
    if run.algorithm.programs and results.metrics.empty:
        exits = results.notes[results.notes["name"] == EXIT_CODE].groupby("seed")["time"].max()
        exits = exits[exits < horizon.time]
        return Times("run time", [float(exits.get(seed, math.inf)) for seed in seeds], horizon.time, horizon.time)
    summary = Comparison(results).ranking[run.algorithm.label]
    values = [summary.times[seed] for seed in seeds]
    measure = f"time to {METRICS[horizon.metric].format_target(horizon.target)}"
    return Times(measure, values, summary.bounds.value, summary.censored_at, summary.resolution)


def list_errors(results: Results) -> list[str]:
    """Return the caveats of the runs that no faster network or worker would remove, such as a stall."""
    return [str(caveat).removesuffix(".") for caveat in select_caveats(Comparison(results).caveats, ["error"])]


def get_duration(results: Results) -> float:
    """Return the seconds after which the only run ended."""
    return next(iter(results.ends.values()), results.horizon.time)


def get_training_time(results: Results) -> float:
    """Return the seconds after which the only run reached its target, or else ended."""
    duration = get_duration(results)
    (run,) = results.specs.values()
    if run.horizon.until_target or run.algorithm.programs or run.horizon.metric == STEP_TIME.name:
        return duration
    return min(duration, read_times(results).median + STOP_GRACE_PERIOD)


def shorten(experiment: Experiment, baseline: Results) -> Experiment:
    """Return the experiment that screens changes, given the complete run of its first seed.

    It stops after a number of samples rather than seconds, so that every change is timed on the same work.
    """
    (run,) = baseline.specs.values()
    duration = get_training_time(baseline)
    metrics = baseline.metrics[baseline.metrics["time"] <= duration]
    rounds = metrics["version"].to_numpy().max(initial=1)
    fraction = min(1.0, max(SCREENING_FRACTION, MIN_ROUNDS / rounds))
    if _has_schedule(run, duration):  # the start is not representative
        fraction = 1.0
    samples = math.ceil(fraction * metrics["samples"].to_numpy().max(initial=0))
    samples = max(samples, 2 * len(run.network.workers) * run.workload.batch_size)
    time = float(min(MAX_DURATION, max(run.horizon.time, math.ceil(MAX_SLOWDOWN * fraction * duration))))
    limits = {"samples": samples, "time": time, "rounds": None, "epochs": None, "until_target": False}
    horizon = experiment.horizon.model_copy(update={**limits, "evaluate_every": time, "sustain": 1})
    return experiment.model_copy(update={"horizon": horizon, "seeds": experiment.seeds[:1]})


def _has_schedule(run: RunSpec, end: float) -> bool:
    """Return whether conditions change before `end`, other than by a stationary random process of the links."""
    times = [time for failure in run.failures for time in (failure.time, failure.end)]
    for change in run.compute.changes:
        times += [change.at, change.at + (change.duration or math.inf)]
    for event in run.events:
        if event.kind in ("trace", "daily"):
            return True
        start = event.numbers.get("at", event.numbers.get("start", 0.0))
        times += [start, start + event.numbers.get("lasts", math.inf)]
    return any(0 < time < end for time in times)


def compare_throughput(changed: Results, baseline: Results) -> Speedup | None:
    """Return the ratio of samples per second of two screening runs, or None if neither finished its samples."""
    limit = baseline.horizon.time

    def get_time(results: Results) -> float:
        duration = get_duration(results)
        return duration - STOP_GRACE_PERIOD if duration < limit else math.inf

    return compare_times(get_time(changed), get_time(baseline), (limit, limit))


def compare_traffic(changed: Results, baseline: Results) -> float:
    """Return the ratio of the rates at which two screening runs delivered updates; 1 if there are none.

    More streams add bytes of headers, and a ring may split a vector into more messages, so both rates must rise.
    """

    def get_rates(results: Results) -> tuple[float, float]:
        sizes = results.messages.dropna(subset="arrived")["bytes"]
        sizes = sizes[sizes > MAX_CONTROL_BYTES]
        if sizes.empty:
            return 0.0, 0.0
        duration = get_duration(results)
        return float(sizes.sum()) / duration, len(sizes) / duration

    pairs = zip(get_rates(changed), get_rates(baseline), strict=True)
    return min(rate / base_rate if base_rate else 1.0 for rate, base_rate in pairs)
