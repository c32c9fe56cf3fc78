"""Checks that runs reached their limit of rounds or samples, and were evaluated often enough until then."""

from __future__ import annotations

import math
from collections.abc import Iterator
from decimal import Decimal

from testbed.analysis.checks.checked import Checked, name_algorithms
from testbed.analysis.quantities import format_time
from testbed.record.caveat import Caveat
from testbed.spec.horizon import GROWING, MAX_EVALUATIONS

MIN_INTERVALS = 5
ADVISED_INTERVALS = 100


def check_open_end(comparison: Checked) -> Iterator[Caveat]:
    """Find algorithms that only the implicit time limit stopped."""
    results = comparison.results
    if not results.specs or not results.horizon.open_end:
        return
    horizon = results.horizon
    late = [key for key, end in results.ends.items() if end >= horizon.time and key not in results.divergences]
    if labels := tuple(dict.fromkeys(label for label, _ in late)):
        limits = " or ".join(horizon.format_limits())
        text = f"{name_algorithms(comparison, *labels)} did not complete {limits} within {format_time(horizon.time)}"
        yield Caveat("limit", "warning", text, labels, "look for a deadlock with --engine sim, or set horizon.time")


def check_evaluations(comparison: Checked) -> Iterator[Caveat]:
    """Find algorithms whose rounds or samples ran out after only a few evaluations."""
    results = comparison.results
    ends = {key: end for key, end in results.ends.items() if _has_few_evaluations(comparison, key, end)}
    if not ends:
        return
    labels = tuple(dict.fromkeys(label for label, _ in ends))
    horizon = results.horizon
    shortest = min(ends.values())
    problem = f"Runs ended after too few evaluations to compare their times ({name_algorithms(comparison, *labels)})"
    cause = f"the shortest took {format_time(shortest)}, and the interval is {format_time(horizon.evaluate_every)}"
    seconds = shortest / ADVISED_INTERVALS
    if not horizon.open_end:
        seconds = max(seconds, 2 * horizon.time / MAX_EVALUATIONS)
    interval = Decimal(f"{seconds:.1g}")
    action = f"set horizon.evaluate_every to {interval:f} s, and run with --replace"
    yield Caveat("few evaluations", "warning", f"{problem}: {cause}", labels, action)


def _has_few_evaluations(comparison: Checked, key: tuple[str, int], end: float) -> bool:
    results = comparison.results
    run = results.specs[key]
    horizon = run.horizon
    label, seed = key
    row = comparison.ranking.get(label)
    if row is None or row.is_control or run.algorithm.programs or run.is_timed or horizon.open_end == GROWING:
        return False
    if not (run.max_rounds or run.max_samples) or end >= min(horizon.time, MIN_INTERVALS * horizon.evaluate_every):
        return False
    if run.stops_at_target and horizon.evaluate_every <= row.times.get(seed, math.inf) < math.inf:
        return False  # the target ended it
    metrics = results.metrics
    versions = metrics["version"][(metrics["algorithm"] == label) & (metrics["seed"] == seed)]
    return bool(versions.nunique() <= versions.max())  # otherwise, every round was evaluated
