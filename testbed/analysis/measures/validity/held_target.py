"""Winners that fall back from the target, and that a larger `horizon.sustain` could displace."""

import math
from dataclasses import dataclass, replace
from itertools import groupby

import pandas as pd

from testbed.analysis.measures.algorithm_summary import AlgorithmSummary, compute_estimate
from testbed.analysis.measures.curves import compute_lower_bounds, compute_time_to_target
from testbed.analysis.measures.inference.significance import is_ahead
from testbed.analysis.measures.summary import Summary
from testbed.record.results import Results
from testbed.spec.horizon import TIME_RTOL
from testbed.spec.metric import SCORE_TOLERANCE

SUSTAINS = (3, 5, 10)
"""Values of `sustain` to try. With much larger ones, any noisy curve would lose."""
MAX_SHORTFALL = 0.02
"""Distance from the target, relative to it, beyond which a final score clearly misses it."""


@dataclass(frozen=True)
class UnheldTarget:
    """A winner with a later evaluation that misses the target."""

    label: str
    sustain: int
    """A value of `horizon.sustain` with which the winner could change."""
    poor_final: float | None
    """The mean final score if it clearly misses the target, and else None."""


def find_unheld_target(results: Results, steps: pd.DataFrame, summary: Summary) -> UnheldTarget | None:
    """Return a winner that may owe its place to evaluations that met the target only briefly, if there is one."""
    if summary.is_timing_only or len(summary.ranked) < 2:
        return None
    curves = _Curves(results, steps, summary)
    limit = count_evaluations(results)
    for winner in summary.winners:
        if not curves.list_relapsed_seeds(winner):
            continue
        poor_final = _get_poor_final(summary, winner)
        sustains = set(SUSTAINS)
        if poor_final is not None:  # it may have collapsed after many good evaluations
            sustains.add(max(curves.count_longest_streak(winner) + 1, *SUSTAINS))
        for sustain in sorted({min(value, limit) for value in sustains}):
            if sustain > summary.sustain and curves.could_lose(winner, sustain):
                return UnheldTarget(winner.algorithm, sustain, poor_final)
    return None


def count_evaluations(results: Results) -> int:
    """Return the number of evaluations within `horizon.time`, which `sustain` must not exceed."""
    horizon = results.horizon
    return int(horizon.count_intervals(horizon.time) * (1 + TIME_RTOL))


def _get_poor_final(summary: Summary, row: AlgorithmSummary) -> float | None:
    tolerance = MAX_SHORTFALL * abs(summary.target)
    if row.final is None or summary.metric.meets_target(row.final.value, summary.target, tolerance):
        return None
    return row.final.value


@dataclass(frozen=True)
class _Curves:
    """The recorded scores, from which the times to target with another `sustain` follow."""

    results: Results
    steps: pd.DataFrame
    summary: Summary

    def list_relapsed_seeds(self, row: AlgorithmSummary) -> list[int]:
        """Return the seeds in which an evaluation after the time to target misses the target."""
        steps = self._select(row)
        is_later = steps["time"] > steps["seed"].map(row.times)
        return list(steps["seed"][is_later & ~steps["is_met"]].unique())

    def count_longest_streak(self, row: AlgorithmSummary) -> int:
        """Return the largest number of consecutive evaluations that meet the target in a seed that later misses it."""
        steps = self._select(row)
        lengths = []
        for seed in self.list_relapsed_seeds(row):
            streaks = groupby(steps["is_met"][steps["seed"] == seed])
            lengths += [len(list(streak)) for is_met, streak in streaks if is_met]
        return max(lengths, default=0)

    def could_lose(self, winner: AlgorithmSummary, sustain: int) -> bool:
        """Return whether the seeds in which a winner relapsed could cost it its place with this `sustain`."""
        summary = self.summary
        sustained = self._compute_times(winner, sustain)
        delayed = _replace_times(winner, {seed: sustained[seed] for seed in self.list_relapsed_seeds(winner)})
        if delayed.time.value <= winner.time.value:
            return False
        if math.isinf(delayed.time.value) and _get_poor_final(summary, winner) is not None:
            return True  # even if no rival reaches the target
        for row in summary.ranked:
            if row.algorithm == winner.algorithm:
                continue
            rival = self._assume_best(row, sustain)
            if row in summary.winners:  # they already tie
                if is_ahead(rival, delayed, summary.resolution):
                    return True
            elif math.isfinite(rival.time.value) and rival.time.value <= delayed.time.value:
                return True
        return False

    def _assume_best(self, row: AlgorithmSummary, sustain: int) -> AlgorithmSummary:
        """Return a row with its earliest possible times. A run that stopped at the target may have held it."""
        times = self._compute_times(row, sustain)
        ends = {}
        for seed, time in times.items():
            run = self.results.specs.get((row.algorithm, seed))
            if run is None or run.algorithm.programs or not run.stops_at_target:
                continue
            if math.isinf(time) and math.isfinite(row.times[seed]):
                ends[seed] = self.results.ends.get((row.algorithm, seed), run.horizon.time)
        times |= compute_lower_bounds(self._select(row), ends, self.summary.target, self.summary.metric)
        return _replace_times(row, times)

    def _compute_times(self, row: AlgorithmSummary, sustain: int) -> dict[int, float]:
        """Return each seed's time to target, which is infinite unless the recorded evaluations sustain it."""
        times = compute_time_to_target(self._select(row), self.summary.target, math.inf, self.summary.metric, sustain)
        return dict(zip(times["seed"], times["time"], strict=True))

    def _select(self, row: AlgorithmSummary) -> pd.DataFrame:
        steps = self.steps[self.steps["algorithm"] == row.algorithm]
        is_met = self.summary.metric.meets_target(steps["score"], self.summary.target, SCORE_TOLERANCE)
        return steps.assign(is_met=is_met)


def _replace_times(row: AlgorithmSummary, changes: dict[int, float]) -> AlgorithmSummary:
    times = row.times | changes
    return replace(row, times=times, time=compute_estimate(times.values()))
