"""Sweep summaries: each algorithm's time to target for every combination of matrix values."""

from __future__ import annotations

import math
from collections import Counter
from collections.abc import Collection, Iterable, Mapping, Sequence
from dataclasses import astuple, dataclass, replace

import pandas as pd

from testbed.analysis.measures.link_speed import SpeedCurve, speed_curves
from testbed.analysis.measures.sim_caveats import omissions_in_words
from testbed.analysis.measures.speedup import times_less
from testbed.analysis.measures.summary import AlgorithmSummary, Summary, speedup_interval, summarise
from testbed.analysis.measures.timing_caveats import format_caveats
from testbed.record.results import Results

Values = Mapping[str, str]
"""Value of each matrix axis, such as {"bandwidth": "5 Mbit/s"}."""


COLUMNS = (
    "algorithm", "runs", "reached", "time", "low", "high", "horizon", "faster", "final", "lr", "left_out", "epoch",
)  # fmt: skip
"""Columns of the sweep frame that follow the matrix axes."""
ENERGY = ("joules", "joules_low", "joules_high")
"""Additional columns for experiments with a power model."""
SCORING = ("is_control", "deciding_score", "time_consensus", "final_consensus", "time_workers", "final_workers")
"""Scoring columns. All but the first are empty unless the algorithm is decentralised."""
DEGRADED = "degraded"
"""The column with the number of degraded runs."""


def axis_column(axis: str, reserved: Collection[str] = (*COLUMNS, *ENERGY, *SCORING, DEGRADED)) -> str:
    """Return the column name of a matrix axis, adding a suffix if it collides with a reserved name."""
    return f"{axis}_matrix" if axis in reserved else axis


MANY = 10
"""Maximum number of algorithms shown individually. Larger sweeps show only the winners."""


@dataclass(frozen=True)
class Swept:
    """Summaries of the combinations of a sweep, in matrix order."""

    name: str
    parts: tuple[tuple[Values, Summary], ...]
    """Axis values and summary of each combination that has a finished run."""
    rates: tuple[Mapping[str, float], ...] = ()
    """Learning rate of each algorithm, per combination."""
    speeds: tuple[SpeedCurve, ...] = ()
    """Compute utilisation curves. Empty unless this is a bandwidth sweep over a fixed number of rounds."""

    @property
    def display_names(self) -> dict[str, str]:
        """Display name of each algorithm label."""
        return {label: name for _, summary in self.parts for label, name in summary.display_names.items()}

    def with_display_names(self) -> Swept:
        """Return a copy for titles and captions, with labels replaced by display names in `parts` and `speeds`."""
        names = self.display_names
        parts = [(values, replace(summary, display_names=names).with_display_names()) for values, summary in self.parts]
        curves = [replace(curve, algorithm=names.get(curve.algorithm, curve.algorithm)) for curve in self.speeds]
        return replace(self, parts=tuple(parts), speeds=tuple(curves))

    @property
    def axes(self) -> dict[str, list[str]]:
        """The values of each matrix axis."""
        return {axis: list(dict.fromkeys(values[axis] for values, _ in self.parts)) for axis in self.parts[0][0]}

    @property
    def goal(self) -> str:
        """The formatted target, or "the target" if it differs between combinations."""
        goals = {summary.goal for _, summary in self.parts}
        return goals.pop() if len(goals) == 1 else "the target"

    @property
    def crowded(self) -> bool:
        """Whether there are too many algorithms to show, or tuning selected a different subset for each combination."""
        count = len(self.algorithms)
        return count > MANY or all(len(summary.algorithms) < count for _, summary in self.parts)

    @property
    def algorithms(self) -> list[str]:
        """All algorithms, most wins first."""
        wins = Counter(winner(summary) for _, summary in self.parts)
        labels = sorted({result.algorithm for _, summary in self.parts for result in summary.algorithms})
        return sorted(labels, key=lambda label: (label in self.controls, -wins[label]))

    @property
    def controls(self) -> set[str]:
        """The labels of the controls."""
        return {result.algorithm for _, summary in self.parts for result in summary.algorithms if result.control}

    @property
    def truth(self) -> str:
        """Note on the limitations of the simulation. Empty if no run was simulated."""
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
        """Return a frame with one row per combination and algorithm.

        `time` is the median time to target in seconds (infinite if censored), `faster` the speedup over the best other
        algorithm, `left_out` the network settings that the simulator ignored, and `epoch` the seconds per epoch. With a
        power model, `joules` is the energy to target.
        """
        rows = []
        for (values, summary), rates in zip(self.parts, self.rates or ({},) * len(self.parts), strict=True):
            times = {result.algorithm: result.time.middle for result in summary.ranked}
            axes = {axis_column(axis): value for axis, value in values.items()}
            for result in summary.algorithms:
                others = [time for label, time in times.items() if label != result.algorithm and not result.control]
                row = (
                    result.algorithm, result.seeds, result.reached, *astuple(result.time),
                    summary.horizon, _finite_ratio(result.time.middle, min(others, default=math.inf)),
                    None if result.final is None else result.final.middle, rates.get(result.algorithm),
                    ", ".join(summary.left_out), result.epoch and result.epoch.middle,
                )  # fmt: skip
                energy = result.energy and result.energy.to_target
                joules = dict(zip(ENERGY, astuple(energy), strict=True)) if energy else {}
                extra = _build_score_columns(result, summary)
                extra[DEGRADED] = summary.degraded_counts.get(result.algorithm, 0)
                rows.append(axes | dict(zip(COLUMNS, row, strict=True)) | joules | extra)
        return pd.DataFrame(rows)


def _build_score_columns(result: AlgorithmSummary, summary: Summary) -> dict[str, object]:
    columns: dict[str, object] = dict.fromkeys(SCORING, math.nan)
    for score, outcome in result.scores.items():
        columns |= {f"time_{score}": outcome.time, f"final_{score}": outcome.final}
    return columns | {"is_control": result.control, "deciding_score": summary.score if result.scores else ""}


def clearly_faster(result: AlgorithmSummary, other: AlgorithmSummary, resolution: float) -> bool:
    """Return whether the 95% confidence interval of the speedup of `result` over `other` is entirely above 1.

    The medians must also differ by more than `resolution` seconds. With a single seed there is no interval, so the
    observed times are compared and the caller must report that the variance is unknown.
    """
    if math.isinf(other.time.middle) and other.limit < result.time.middle:
        return False
    interval = speedup_interval(result, other)
    significant = interval[0] > 1 if interval else result.time.high < other.time.low
    return significant and other.time.middle - result.time.middle > resolution


def leaders(summary: Summary) -> list[AlgorithmSummary]:
    """Return the fastest algorithm and those not significantly slower, or an empty list if all miss the target."""
    if not summary.ranked:
        return []
    first, *others = summary.ranked
    if math.isinf(first.time.middle):
        return []
    return [first, *(other for other in others if not clearly_faster(first, other, summary.resolution))]


def ahead_in(sweep: Swept) -> dict[str, list[Values]]:
    """Map each algorithm to the combinations in which it is a leader, sorted by descending count."""
    leads: dict[str, list[Values]] = {}
    for values, summary in sweep.parts:
        for result in leaders(summary):
            leads.setdefault(result.algorithm, []).append(values)
    return dict(sorted(leads.items(), key=lambda item: -len(item[1])))


def winner(summary: Summary) -> str:
    """Return the algorithm that is significantly faster than all others, or an empty string."""
    best = leaders(summary)
    return best[0].algorithm if len(best) == 1 and not summary.unfinished else ""


def _finite_ratio(time: float, other: float) -> float:
    """Return `other / time`, or NaN if either is infinite."""
    return times_less(time, other) if math.isfinite(time) and math.isfinite(other) else math.nan


def summarise_sweep(name: str, parts: Iterable[tuple[Values, Results]]) -> Swept:
    """Summarise the combinations of a sweep, each of which has a finished run."""
    return swept_of(name, [(values, results, summarise(results)) for values, results in parts])


def swept_of(name: str, parts: Sequence[tuple[Values, Results, Summary]]) -> Swept:
    """Combine existing summaries into a sweep. A single experiment is a sweep with one combination."""
    rates = [{label: run.workload.lr for (label, _), run in results.specs.items()} for _, results, _ in parts]
    speeds = speed_curves([(values, results) for values, results, _ in parts])
    return Swept(name, tuple((values, summary) for values, _, summary in parts), tuple(rates), speeds)
