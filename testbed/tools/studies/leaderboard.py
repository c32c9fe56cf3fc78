"""Ranking of an algorithm against the stored results of a sweep."""

import math
from collections.abc import Iterable
from dataclasses import astuple, dataclass
from pathlib import Path

import pandas as pd

from testbed.analysis.measures.algorithm_summary import Estimate
from testbed.analysis.measures.inference.confidence_intervals import compute_ratio_interval
from testbed.analysis.measures.inference.significance import compute_gap
from testbed.analysis.quantities import format_time
from testbed.analysis.sweep import AxisValues, SweepSummary, get_axis_column
from testbed.analysis.text.formatting import unescape_formula
from testbed.spec.parsing.key_aliases import find_spelling

type ReferenceTimes = dict[tuple[tuple[str, str], ...], dict[str, Estimate]]
"""Time to target, keyed by configuration and then by algorithm."""
NOT_REACHED = Estimate(math.inf, math.inf, math.inf)
_TIME_COLUMNS = ["time", "low", "high"]


@dataclass(frozen=True)
class RankEntry:
    """Rank of an algorithm in one sweep configuration."""

    values: AxisValues
    time: float
    """Time to target in seconds. Infinite if censored."""
    limit: float
    """Time limit of the runs in seconds."""
    rank: int
    """Rank by time to target, starting at 1."""
    num_others: int
    """Number of other algorithms with stored results."""
    baseline: str
    """Fastest other algorithm. Empty if none reached the target."""
    baseline_time: float
    significant: bool
    """Whether the difference from `baseline` is statistically significant."""


def read_reference_times(path: Path, configs: Iterable[AxisValues]) -> ReferenceTimes:
    """Read the times to target of `configs` from a `sweep.csv` file.

    Raises:
        ValueError: If the file is invalid or lacks a column or configuration. The caller prefixes the file name.
    """
    try:
        frame = pd.read_csv(path, dtype=str, keep_default_na=False)
    except ValueError:  # empty or binary file
        raise ValueError("is not a valid CSV file") from None
    reference: ReferenceTimes = {}
    for values in configs:
        columns = {find_spelling(get_axis_column(axis), frame.columns): value for axis, value in values.items()}
        if missing := [column for column in (*columns, "algorithm", *_TIME_COLUMNS) if column not in frame]:
            raise ValueError(f"has no column {missing[0]}")
        rows = frame[frame["is_control"] != "True"] if "is_control" in frame else frame
        for column, value in columns.items():
            rows = rows[rows[column].map(unescape_formula) == value]
        if rows.empty:
            raise ValueError(f"has no results for {', '.join(values.values())}")
        times = rows[_TIME_COLUMNS].apply(pd.to_numeric).fillna(math.inf).to_numpy(float)
        labels = rows["algorithm"].map(unescape_formula)
        estimates = (Estimate(*time) for time in times.tolist())
        reference[tuple(values.items())] = dict(zip(labels, estimates, strict=True))
    return reference


def _is_significant(estimate: Estimate, other: Estimate, resolution: float) -> bool:
    """Return whether two times differ significantly.

    `sweep.csv` keeps only the median and the range. They are treated as three unpaired runs, which is exact for three
    seeds, conservative for more, and optimistic for fewer.
    """
    values, others = astuple(estimate), astuple(other)
    latest = [max(filter(math.isfinite, times), default=0.0) for times in (values, others)]
    low, high = compute_ratio_interval(
        values, others, paired=False, censored_at=(latest[0], latest[1]), resolution=(resolution, resolution)
    )
    return low > 1 or high < 1 or (estimate == NOT_REACHED) != (other == NOT_REACHED)


def compute_ranks(sweep: SweepSummary, reference: ReferenceTimes) -> list[RankEntry]:
    """Rank the single algorithm of `sweep` against the reference times.

    A configuration without a finished run is treated as missing the target.
    """
    (label,) = sweep.algorithms
    summaries = {tuple(values.items()): summary for values, summary in sweep.configs}
    rows = []
    for config, times in reference.items():
        summary, others = summaries.get(config), {other: time for other, time in times.items() if other != label}
        result, limit, resolution = NOT_REACHED, math.inf, 0.0
        if summary:
            result, limit, resolution = summary.algorithms[0].time, summary.algorithms[0].limit, summary.resolution
        baseline = min(others, key=lambda other: others[other].value, default="")
        best = others.get(baseline, NOT_REACHED)
        rank = 1 + sum(compute_gap(time.value, result.value) > 0 for time in others.values())
        earlier, later = sorted((result.value, best.value))
        differs = _is_significant(result, best, resolution) and compute_gap(earlier, later, resolution) > 0
        name = baseline if math.isfinite(best.value) else ""
        rows.append(RankEntry(dict(config), result.value, limit, rank, len(others), name, best.value, differs))
    return rows


def describe_rank(entry: RankEntry) -> str:
    """Describe a leaderboard entry, such as "2nd, 1.3x behind nbsync (41 s vs 31.5 s)"."""
    if math.isinf(entry.time):
        if not entry.baseline:
            return "no algorithm reaches the target"
        status = f"ends after {format_time(entry.limit)}" if entry.limit < entry.baseline_time else "misses the target"
        return f"{status}; {entry.baseline} takes {format_time(entry.baseline_time)}"
    if not entry.baseline:
        return f"1st, after {format_time(entry.time)}; others miss the target"
    times = f"({format_time(entry.time)} vs {format_time(entry.baseline_time)})"
    if not entry.significant:
        return f"no significant difference from {entry.baseline} {times}"
    if entry.rank == 1:
        return f"1st, {entry.baseline_time / entry.time:.2g}x ahead of {entry.baseline} {times}"
    suffix = "th" if entry.rank % 100 in (11, 12, 13) else {1: "st", 2: "nd", 3: "rd"}.get(entry.rank % 10, "th")
    rank = "behind all ranked algorithms" if entry.rank > entry.num_others else f"{entry.rank}{suffix}"
    return f"{rank}, {entry.time / entry.baseline_time:.2g}x behind {entry.baseline} {times}"
