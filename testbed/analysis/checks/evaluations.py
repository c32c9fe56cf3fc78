"""Checks that runs reached their limit of rounds or samples, and were evaluated often enough until then."""

import math
from collections.abc import Iterator
from decimal import Decimal

import pandas as pd

from testbed.analysis.checks.checked import Checked, name_algorithms
from testbed.analysis.quantities import format_time
from testbed.record.caveat import Caveat
from testbed.record.results import Results
from testbed.spec.horizon import MAX_EVALUATIONS

MIN_INTERVALS = 5
ADVISED_INTERVALS = 100
MIN_FRACTION = 0.5
"""Fraction of its limit that the last model of a complete run has reached, even if the rounds are uneven."""
MAX_ROUND_RATIO = 1.5
"""Ratio of two algorithms' samples per round, above which a number of rounds does not suit both."""


def check_open_end(comparison: Checked) -> Iterator[Caveat]:
    """Without `horizon.time`, find runs that missed their limit, and settings that needed longer runs."""
    results = comparison.results
    if not results.ends or not results.horizon.open_end:
        return
    horizon = results.horizon
    limits = " or ".join(horizon.format_limits())
    if labels := tuple(dict.fromkeys(key[0] for key in results.ends if _is_incomplete(results, key))):
        text = f"{name_algorithms(comparison, *labels)} did not complete {limits}"
        action = "check whether its workers return early or wait for ever, or set horizon.time"
        yield Caveat("limit", "warning", text, labels, action)
    if horizon.until_target:
        return
    end = max(results.ends.values())
    if horizon.has_target and horizon.sustain > horizon.count_intervals(end) + 1:
        text = f"horizon.sustain exceeds the number of evaluations in {limits}"
        yield Caveat("limit", "warning", text, action="reduce it or horizon.evaluate_every")
    start = max((change.at for run in results.specs.values() for change in run.compute.changes), default=0.0)
    if start > end:
        text = f"compute.changes: a change at {start:g} s has no effect, as the runs end by {format_time(end)}"
        yield Caveat("unused", "warning", text, action="make it earlier")


def count_round_samples(results: Results) -> dict[str, float]:
    """Return the mean number of samples that each algorithm processes, or would process, in `horizon.rounds`."""
    last = results.metrics.groupby(["algorithm", "seed"], observed=True)[["samples", "version"]].max()
    last = last[(last["version"] > 0) & (last["samples"] > 0)]
    samples = (results.horizon.rounds or 0) * last["samples"] / last["version"]
    return {str(label): float(mean) for label, mean in samples.groupby(level=0, observed=True).mean().items()}


def check_schedules(comparison: Checked) -> Iterator[Caveat]:
    """Find learning rate schedules that outlast `horizon.rounds`. Only a run shows the samples of its rounds."""
    results = comparison.results
    if not results.ends or not results.horizon.rounds or results.lacks_dataset:
        return
    runs = {label: run for label, run in results.specs_by_label.items() if not run.algorithm.programs}
    counts = count_round_samples(results)
    counts = {label: counts[label] for label in runs if label in counts and not runs[label].algorithm.is_isolated}
    for label, samples in counts.items():
        is_timed_out = all(end >= results.horizon.time for key, end in results.ends.items() if key[0] == label)
        if is_timed_out or samples > (results.horizon.samples or math.inf):  # another limit comes first
            continue
        if unfinished := runs[label].workload.find_unfinished_schedule(samples, runs[label].algorithm.cosine_key):
            key, length, action = unfinished
            text = f"horizon.rounds ends {name_algorithms(comparison, label)} after {samples / length:.0%} of {key}"
            if max(counts.values()) > MAX_ROUND_RATIO * min(counts.values()):
                action = "replace horizon.rounds with horizon.epochs, as the algorithms' rounds differ"
            yield Caveat("limit", "warning", text, (label,), action)


def _is_incomplete(results: Results, key: tuple[str, int]) -> bool:
    horizon = results.specs[key].horizon
    if key in results.divergences:
        return False
    if results.ends[key] >= horizon.time:
        return True
    last = _select_metrics(results, key)[["samples", "version"]].max()
    if horizon.until_target or not last["version"] > 0:
        return False
    fraction = horizon.get_progress(0.0, last["samples"], last["version"]) or 0.0
    with_next_round = fraction * (last["version"] + 1) / last["version"]
    return bool(with_next_round < MIN_FRACTION)


def _select_metrics(results: Results, key: tuple[str, int]) -> pd.DataFrame:
    metrics = results.metrics
    return metrics[(metrics["algorithm"] == key[0]) & (metrics["seed"] == key[1])]


def check_evaluations(comparison: Checked) -> Iterator[Caveat]:
    """Find algorithms whose rounds or samples ran out after only a few evaluations."""
    results = comparison.results
    if results.ends and not results.horizon.has_target:  # the final score does not depend on the interval
        return
    ends = {key: end for key, end in results.ends.items() if _has_few_evaluations(comparison, key, end)}
    if not ends:
        return
    labels = tuple(dict.fromkeys(label for label, _ in ends))
    horizon = results.horizon
    shortest = min(ends.values())
    problem = f"Runs ended after too few evaluations to compare their times ({name_algorithms(comparison, *labels)})"
    cause = f"the shortest took {format_time(shortest)}, and the interval is {format_time(horizon.evaluate_every)}"
    interval = Decimal(f"{shortest / ADVISED_INTERVALS:.1g}")
    action = f"set horizon.evaluate_every to {interval:f} s"
    if not horizon.open_end and horizon.time > MAX_EVALUATIONS * interval:
        action += f" and horizon.time to at most {MAX_EVALUATIONS * interval:.0f} s"
    action += ", and run with --replace"
    yield Caveat("few evaluations", "warning", f"{problem}: {cause}", labels, action)


def _has_few_evaluations(comparison: Checked, key: tuple[str, int], end: float) -> bool:
    results = comparison.results
    run = results.specs[key]
    horizon = run.horizon
    label, seed = key
    row = comparison.ranking.get(label)
    if row is None or row.is_control or run.algorithm.programs or run.is_timed or horizon.is_growing:
        return False
    if not (run.max_rounds or run.max_samples) or end >= min(horizon.time, MIN_INTERVALS * horizon.evaluate_every):
        return False
    if run.stops_at_target and horizon.evaluate_every <= row.times.get(seed, math.inf) < math.inf:
        return False  # the target ended it
    versions = _select_metrics(results, key)["version"]
    return bool(versions.nunique() <= versions.max())  # otherwise, every round was evaluated
