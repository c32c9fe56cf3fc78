"""The tables of speed along a sweep: the speedup over a baseline, and the time for a fixed amount of work."""

from collections.abc import Callable
from dataclasses import dataclass

from testbed.analysis.measures.algorithm_summary import AlgorithmSummary
from testbed.analysis.measures.inference.significance import RATIO_INTERVAL_NAME
from testbed.analysis.measures.summary import Summary
from testbed.analysis.quantities import MISSING, format_speedup_interval, format_time
from testbed.analysis.sweep import SweepSummary
from testbed.analysis.text.outcomes import format_short_speedup
from testbed.listing import list_names


@dataclass(frozen=True)
class SpeedTable:
    """A table with a column per axis and algorithm, and a row per configuration."""

    name: str
    title: str
    rows: list[list[str]]
    """The headings, and then the cells."""
    note: str

    @property
    def caption(self) -> str:
        """The title and the note as sentences."""
        return f"{self.title}. {self.note}".strip()


def list_speed_tables(sweep: SweepSummary) -> list[SpeedTable]:
    """Return the tables that a sweep has by default, and that of the speedups if a baseline was chosen."""
    tables = [tabulate_speedups(sweep), tabulate_times(sweep) if sweep.has_times_taken else None]
    return [table for table in tables if table]


def tabulate_speedups(sweep: SweepSummary) -> SpeedTable | None:
    """Tabulate each algorithm's speedup over the chosen baseline. Return None if there is no such speedup."""
    speedups = sweep.list_speedups()
    if not speedups:
        return None
    sweep = sweep.with_display_names().select(lambda summary: summary.has_target)

    def format_cell(summary: Summary, row: AlgorithmSummary) -> str:
        speedup = sweep.get_speedup(summary, row)
        if speedup and speedup.interval:
            return format_short_speedup(speedup) + format_speedup_interval(*speedup.interval)
        return format_short_speedup(speedup)

    labels = [label for label in sweep.algorithms if label not in (sweep.baseline, *sweep.controls)]
    rows = _build_rows(sweep, labels, format_cell)
    subject = "Untuned speedup" if any(summary.is_untuned for _, summary in sweep.configs) else "Speedup"
    title = f"{subject} over {sweep.baseline}"
    notes = [f"Ratios of the times to {sweep.goal}."]
    if any(speedup.interval for speedup in speedups):
        title += " [95% CI]"
        notes = [f"Ratios of the median times to {sweep.goal}, with {RATIO_INTERVAL_NAME}."]
    if any(speedup.bound for speedup in speedups):
        notes.append("A speedup is a bound if one of the two missed the target.")
    if any(MISSING in row[len(sweep.axes) :] for row in rows[1:]):
        notes.append("A dash means that the runs determine no speedup, for example because both missed the target.")
    return SpeedTable("speedups", title, rows, " ".join(notes))


def tabulate_times(sweep: SweepSummary) -> SpeedTable | None:
    """Tabulate the time per epoch and, at equal work, the time taken. Return None if neither is known."""
    has_epochs = any(row.epoch for _, summary in sweep.configs for row in summary.algorithms)
    if not (has_epochs or sweep.has_times_taken):
        return None
    sweep = sweep.with_display_names()
    if not sweep.has_times_taken:
        return SpeedTable("times", "Time per epoch", _build_rows(sweep, sweep.algorithms, _format_epoch), "")
    rows = _build_rows(sweep, sweep.algorithms, _format_times)
    title = "Time taken (time per epoch)" if has_epochs else "Time taken"
    has_one_seed = all(summary.has_one_seed for _, summary in sweep.configs)
    return SpeedTable("times", title, rows, "" if has_one_seed else "Medians over seeds.")


def _format_epoch(_: Summary, row: AlgorithmSummary) -> str:
    return format_time(row.epoch.value) if row.epoch else MISSING


def _format_times(_: Summary, row: AlgorithmSummary) -> str:
    total = MISSING if row.time_taken is None else format_time(row.time_taken)
    if row.has_diverged:  # so it did less work than the others
        total = "diverged"
    elif row.incidents.stalls:
        total = "stalled"
    elif row.is_cut_short and row.time_taken is not None:
        total = f"> {total}"
    return f"{total} ({format_time(row.epoch.value)})" if row.epoch else total


def _build_rows(
    sweep: SweepSummary, labels: list[str], format_cell: Callable[[Summary, AlgorithmSummary], str]
) -> list[list[str]]:
    rows = [[*map(sweep.get_heading, sweep.axes), *labels]]
    for values, summary in sweep.configs:
        cells = {row.algorithm: format_cell(summary, row) for row in summary.algorithms}
        rows.append([*values.values(), *(cells.get(label, MISSING) for label in labels)])
    return rows


def describe_unusable_baseline(sweep: SweepSummary) -> str:
    """Say why no speedup over the chosen baseline can be given, and what to change. Return "" if one can."""
    if sweep.list_speedups():
        return ""
    if not sweep.has_target:
        return "speedups need a target; add --target, or omit this option"
    name = sweep.display_names.get(sweep.baseline, sweep.baseline)
    rows = [row for _, summary in sweep.configs for row in summary.algorithms]
    choices = sorted({row.algorithm for row in rows if row.can_be_baseline} - {sweep.baseline})
    if not any(row.can_be_baseline for row in rows if row.algorithm == sweep.baseline):
        cause = "is a control" if sweep.baseline in sweep.controls else "reports no metrics"
        action = f"choose one of {', '.join(choices)}" if choices else "omit this option"
        return f"{name} {cause}, so it is not ranked; {action}"
    if not any(row.is_ranked and row.algorithm != sweep.baseline for row in rows):
        return f"there is no ranked algorithm to compare with {name}; add one, or omit this option"
    if not any(summary.shows_speedups for _, summary in sweep.configs):
        return "the runs have too few evaluations for a speedup; lower horizon.evaluate_every"
    return f"too few runs reach {sweep.goal} for a speedup over {name}; pass an easier --target"


def describe_missing_baseline(sweep: SweepSummary) -> str:
    """Name the configurations in which the chosen baseline has no finished run. Return "" if there are none."""
    missing = []
    for values, summary in sweep.configs:
        if all(row.algorithm != sweep.baseline for row in summary.algorithms):
            missing.append(",".join(f"{axis}={value}" for axis, value in values.items()))
    if not missing:
        return ""
    name = sweep.display_names.get(sweep.baseline, sweep.baseline)
    problem = f"{name} has no finished run with {list_names(missing)}, so those speedups are missing"
    return f"{problem}; run it there, or choose another baseline"
