"""A sweep in numbers: time to target of each algorithm, for each combination of the matrix's values."""

from __future__ import annotations

import math
from collections import Counter
from collections.abc import Collection, Iterable, Mapping, Sequence
from dataclasses import dataclass

import pandas as pd

from testbed.analysis.measures.link_speed import SpeedCurve, speed_curves
from testbed.analysis.measures.sim_caveats import omissions_in_words
from testbed.analysis.measures.speedup import speedup_interval, times_less
from testbed.analysis.measures.summary import AlgorithmSummary, Summary, summarise
from testbed.analysis.measures.timing_caveats import format_caveats
from testbed.record.results import Results

Values = Mapping[str, str]
"""The value on each axis: {"rate": "5 Mbit/s"}."""


COLUMNS = (
    "algorithm", "runs", "reached", "time", "low", "high", "horizon", "faster", "final", "lr", "left_out", "epoch",
)  # fmt: skip
"""of a sweep's frame, beside those of the matrix's axes."""
ENERGY = ("joules", "joules_low", "joules_high")
"""Further columns, where it is known what devices use."""
SCORING = ("is_control", "deciding_score", "time_consensus", "final_consensus", "time_workers", "final_workers")
"""Further columns. All but the first are empty unless every worker has its own model."""
DEGRADED = "degraded"
"""The column with the number of degraded runs."""


def axis_column(axis: str, others: Collection[str] = (*COLUMNS, *ENERGY, *SCORING, DEGRADED)) -> str:
    """The column for an axis of the matrix, which may be called as one of the `others` is."""
    return f"{axis}_matrix" if axis in others else axis


MANY = 10
"""More algorithms than these are told by who is first; lines and columns for all of them would be too many."""


@dataclass(frozen=True)
class Swept:
    """The comparisons of one sweep, in the order of its matrix."""

    name: str
    parts: tuple[tuple[Values, Summary], ...]
    """Only combinations with a finished run."""
    rates: tuple[Mapping[str, float], ...] = ()
    """The algorithms' learning rates in each part."""
    speeds: tuple[SpeedCurve, ...] = ()
    """How much of the time workers compute on links of several speeds, where this is what the runs are about."""

    @property
    def axes(self) -> dict[str, list[str]]:
        """Every axis with its values."""
        return {axis: list(dict.fromkeys(values[axis] for values, _ in self.parts)) for axis in self.parts[0][0]}

    @property
    def goal(self) -> str:
        """What is to be reached: "80 %", or "the target" if combinations have different ones."""
        goals = {summary.goal for _, summary in self.parts}
        return goals.pop() if len(goals) == 1 else "the target"

    @property
    def crowded(self) -> bool:
        """Whether there are too many algorithms to show each, or others in each combination, as trials chose them."""
        every = len(self.algorithms)
        return every > MANY or all(len(summary.algorithms) < every for _, summary in self.parts)

    @property
    def algorithms(self) -> list[str]:
        """All algorithms, most wins first."""
        wins = Counter(winner(summary) for _, summary in self.parts)
        labels = dict.fromkeys(sorted({one.algorithm for _, summary in self.parts for one in summary.algorithms}))
        return sorted(labels, key=lambda label: (label in self.controls, -wins[label]))

    @property
    def controls(self) -> set[str]:
        """The labels of the controls."""
        return {result.algorithm for _, summary in self.parts for result in summary.algorithms if result.control}

    @property
    def truth(self) -> str:
        """A note on simulated times; empty where none is simulated."""
        settings = dict.fromkeys(setting for _, summary in self.parts for setting in summary.left_out)
        simulated = any(summary.truth for _, summary in self.parts)
        return "; ".join(filter(None, ["Simulated times", omissions_in_words(list(settings))])) if simulated else ""

    @property
    def caveats(self) -> list[str]:
        """Warnings about degraded runs and the error of scaling, over all combinations."""
        degraded, errors = [], {}
        for values, summary in self.parts:
            prefix = "".join(f"{axis}={value}, " for axis, value in values.items())
            degraded += [prefix + run for run in summary.degraded]
            errors.update({prefix + label: error for label, error in summary.scale_errors.items()})
        payload = dict.fromkeys(line for _, summary in self.parts for line in summary.payload_warnings)
        return [*format_caveats(degraded, errors), *payload]

    def frame(self) -> pd.DataFrame:
        """Return a row for each combination and algorithm.

        `time` is in seconds, and infinite where the median run never gets there. `faster` is the speed-up over the best
        other algorithm, `left_out` names network settings that a model ignores, and `epoch` is in seconds. Where it is
        known what devices use, `joules` are those until the target.
        """
        rows = []
        for (values, summary), rates in zip(self.parts, self.rates or ({},) * len(self.parts), strict=True):
            times = {one.algorithm: one.time.middle for one in summary.ranked}
            axes = {axis_column(axis): value for axis, value in values.items()}
            for one in summary.algorithms:
                others = [time for label, time in times.items() if label != one.algorithm and not one.control]
                numbers = (
                    one.algorithm, one.seeds, one.reached, one.time.middle, one.time.low, one.time.high,
                    summary.horizon, _factor(one.time.middle, min(others, default=math.inf)),
                    None if one.final is None else one.final.middle, rates.get(one.algorithm),
                    ", ".join(summary.left_out), one.epoch and one.epoch.middle,
                )  # fmt: skip
                used = one.energy and one.energy.to_target
                joules = dict(zip(ENERGY, (used.middle, used.low, used.high), strict=True)) if used else {}
                rows.append(axes | dict(zip(COLUMNS, numbers, strict=True)) | joules | _score_columns(one, summary))
                rows[-1][DEGRADED] = summary.degraded_counts.get(one.algorithm, 0)
        return pd.DataFrame(rows)


def _score_columns(result: AlgorithmSummary, summary: Summary) -> dict[str, object]:
    columns: dict[str, object] = dict.fromkeys(SCORING, math.nan)
    for score, outcome in result.scores.items():
        columns |= {f"time_{score}": outcome.time, f"final_{score}": outcome.final}
    return columns | {"is_control": result.control, "deciding_score": summary.score if result.scores else ""}


def clearly_faster(one: AlgorithmSummary, other: AlgorithmSummary, resolution: float) -> bool:
    """Return whether the 95 % confidence interval of the speed-up of `one` over `other` lies above 1.

    The medians must also differ by more than `resolution` seconds. A single seed gives no interval: then the observed
    times decide, and the caller has to state that the spread is unknown.
    """
    if math.isinf(other.time.middle) and other.limit < one.time.middle:
        return False
    interval = speedup_interval(one, other)
    apart = interval[0] > 1 if interval else one.time.high < other.time.low
    return apart and other.time.middle - one.time.middle > resolution


def leaders(summary: Summary) -> list[AlgorithmSummary]:
    """Return the first algorithm at the target, and all that may be as fast; none if nobody gets there."""
    if not summary.ranked:
        return []
    first, *others = summary.ranked
    if math.isinf(first.time.middle):
        return []
    return [first, *(other for other in others if not clearly_faster(first, other, summary.resolution))]


def ahead_in(swept: Swept) -> dict[str, list[Values]]:
    """Return the combinations in which each algorithm is first or may be as fast; whoever has most comes first."""
    found: dict[str, list[Values]] = {}
    for values, summary in swept.parts:
        for one in leaders(summary):
            found.setdefault(one.algorithm, []).append(values)
    return dict(sorted(found.items(), key=lambda item: -len(item[1])))


def winner(summary: Summary) -> str:
    """Return the algorithm that clearly reaches the target first; empty where none does or the order is uncertain."""
    found = leaders(summary)
    return found[0].algorithm if len(found) == 1 and not summary.unfinished else ""


def _factor(mine: float, other: float) -> float:
    """Return how many times faster `mine` is than `other`; NaN where either is infinite."""
    return times_less(mine, other) if math.isfinite(mine) and math.isfinite(other) else math.nan


def summarise_sweep(name: str, parts: Iterable[tuple[Values, Results]]) -> Swept:
    """Summarise the combinations of a sweep, each of which has a finished run."""
    return swept_of(name, [(values, results, summarise(results)) for values, results in parts])


def swept_of(name: str, parts: Sequence[tuple[Values, Results, Summary]]) -> Swept:
    """Put summaries side by side; a single experiment is a sweep of one part."""
    rates = [{label: run.workload.lr for (label, _), run in results.specs.items()} for _, results, _ in parts]
    speeds = speed_curves([(values, results) for values, results, _ in parts])
    return Swept(name, tuple((values, summary) for values, _, summary in parts), tuple(rates), speeds)
