"""The time span of each algorithm's runs: their horizon, end times and evaluation interval."""

import math
from collections.abc import Mapping, Sequence

from testbed.analysis.measures.algorithm_summary import AlgorithmSummary
from testbed.analysis.measures.curves import (
    RUN_KEY,
)
from testbed.analysis.measures.failures.resilience import Incidents
from testbed.analysis.measures.inference import confidence_intervals as stats
from testbed.analysis.measures.program_usage import get_active_ends
from testbed.analysis.quantities import format_number
from testbed.record.results import Results
from testbed.record.tables import EXIT_CODE
from testbed.spec.horizon import Horizon

MAX_OVERSHOOT = 1.05
"""Multiple of a limit on samples up to which runs are said to end at that limit."""


def get_early_ends(results: Results) -> dict[tuple[str, int], float]:
    """Return `results.ends`, together with the exit times of programs if any exited before the horizon."""
    ends = get_active_ends(results)
    return ends if any(end < results.horizon.time for end in ends.values()) else results.ends


def get_end_times(results: Results) -> dict[str, float]:
    """Return the end time in seconds of each algorithm's last run, for runs that can stop early."""
    latest: dict[str, float] = {}
    for (label, _), end in get_early_ends(results).items():
        latest[label] = max(end, latest.get(label, 0.0))
    return latest


def get_time_limits(results: Results, horizon: float) -> dict[str, float]:
    """Return each algorithm's time limit in seconds: the horizon, or the end of its last run if that is earlier."""
    ends = get_end_times(results)
    early_ends = {label: float(f"{end:.3g}") for label, end in ends.items() if end < horizon}
    return {label: early_ends.get(label, horizon) for label in results.algorithms}


def find_work_limit(results: Results, label: str, seed: int, end: float) -> str:
    """Return the key of the limit on rounds or samples that ended a run at `end`, or "" if none did."""
    run = results.specs.get((label, seed))
    if run is None or run.algorithm.programs or run.is_timed or end >= run.horizon.time:
        return ""
    if run.max_samples is None:
        return "horizon.rounds" if run.max_rounds else ""
    # The last evaluation may precede the end, so the limit to which it came closest is the one that applied.
    metrics = results.metrics
    last = metrics.loc[(metrics["algorithm"] == label) & (metrics["seed"] == seed), ["version", "samples"]].max()
    if run.max_rounds and last["version"] / run.max_rounds > last["samples"] / run.max_samples:
        return "horizon.rounds"
    return run.horizon.samples_key


def group_by_limit(results: Results, incidents: Mapping[str, Incidents]) -> dict[str, list[str]]:
    """Return the labels of the runs that each limit ended, by its key. Runs that diverged or stalled are omitted."""
    horizon = results.horizon
    labels: dict[str, dict[str, None]] = {key: {} for key in horizon.limits}
    for label, seed in results.done[RUN_KEY].itertuples(index=False, name=None):
        entry = incidents.get(label, Incidents())
        key = find_work_limit(results, label, seed, results.ends.get((label, seed), horizon.time)) or "horizon.time"
        if key in labels and seed not in {*entry.divergences, *entry.stalls, *entry.worker_failures}:
            labels[key][label] = None
    return {key: list(own) for key, own in labels.items() if own}


def format_budget(results: Results, incidents: Mapping[str, Incidents]) -> str:
    """Format the limits that ended the runs, such as "30 s" or "30 s or 20 rounds".

    A run finishes the round in which its samples run out. If that adds much, the limit is a range: "4 to 4.57 epochs".
    """
    horizon = results.horizon
    limits = horizon.limits
    samples = results.metrics.groupby(RUN_KEY)["samples"].max().groupby("algorithm").median().max()
    if horizon.samples and samples > MAX_OVERSHOOT * horizon.samples:
        limit = horizon.epochs or horizon.samples
        most = format_number(limit * samples / horizon.samples)
        limits[horizon.samples_key] = f"{limit:,.10g} to {most} {'epochs' if horizon.epochs else 'samples'}"
    return " or ".join(limits[key] for key in group_by_limit(results, incidents) or limits)


def get_time_resolution(results: Results, label: str, time: float = 0.0) -> float:
    """Return an algorithm's evaluation interval at `time`; 0 for programs, which report their own times."""
    if results.lacks_dataset:  # nothing is evaluated
        return 0.0
    runs = (run for (name, _), run in results.specs.items() if name == label and not run.algorithm.programs)
    return max((run.horizon.get_interval(time) for run in runs), default=0.0)


def get_lead_resolution(results: Results, ranked: Sequence[AlgorithmSummary]) -> float:
    """Return the interval that a lead must exceed. One that grows is taken where the two fastest meet the target."""
    time = max((row.time.value for row in ranked[:2] if math.isfinite(row.time.value)), default=0.0)
    return max((get_time_resolution(results, label, time) for label, _ in results.specs), default=0.0)


def get_duration(results: Results) -> float:
    """Return the time limit in seconds, or the end of the last run if the file gives none."""
    horizon = results.horizon
    if horizon.open_end:
        return max(results.ends.values(), default=horizon.time)
    return horizon.time


def compute_completion_times(results: Results) -> dict[str, float]:
    """Return the median exit time of the last program for each label, in ascending order."""
    exit_times = results.read_notes(EXIT_CODE).groupby(RUN_KEY)["time"].max()
    medians = {str(label): stats.sample_median(times) for label, times in exit_times.groupby("algorithm")}
    return dict(sorted(medians.items(), key=lambda item: item[1]))


def get_common_horizon(results: Results) -> Horizon:
    """Return the horizon, which must be the same for all runs."""
    horizons = {run.horizon for run in results.specs.values()}
    if len(horizons) != 1:
        problem = "no run has a spec.yaml" if not horizons else f"horizons differ: {sorted(horizons, key=repr)}"
        raise ValueError(f"cannot compare {results.experiment}: {problem}")
    return horizons.pop()
