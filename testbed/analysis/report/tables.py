"""The tables of the report and the dashboard. A cell holds one value, and every interval has its own column."""

from __future__ import annotations

import math
from collections.abc import Callable, Collection, Iterable, Mapping, Sequence
from dataclasses import dataclass
from itertools import starmap
from typing import NamedTuple, TypeAlias, TypeVar

from testbed.analysis.comparison import Comparison
from testbed.analysis.measures.summary import AlgorithmSummary, Summary, describe_interval
from testbed.analysis.quantities import MISSING, format_factor, format_joules, format_number, format_time, format_volume
from testbed.analysis.sweep import AxisValues, SweepSummary
from testbed.analysis.text.caption import format_axis
from testbed.analysis.text.failures import format_short_stalls
from testbed.analysis.text.formatting import capitalise
from testbed.analysis.text.headline import format_outcome
from testbed.analysis.text.link_speed import build_bandwidth_rows, format_bandwidth, list_bandwidth_notes
from testbed.analysis.text.scores import HELD_NOTE, name_score
from testbed.analysis.text.step_timing import format_timing_cells
from testbed.analysis.text.sweep import format_sweep_rows
from testbed.spec.horizon import AVERAGE, WORKERS
from testbed.spec.metric import Metric

T = TypeVar("T")


class Cell(NamedTuple):
    """The content of a table cell."""

    text: str
    value: float | None = None
    """The number by which the cell is sorted; None for text."""
    link: str = ""


Column: TypeAlias = tuple[str, Callable[[T], Cell | str | None]]
"""A heading and a function that returns an item's cell, or None if it has no value."""


@dataclass(frozen=True)
class Table:
    """A table whose first column names the rows."""

    title: str
    headings: Sequence[str]
    rows: Sequence[Sequence[Cell]]
    note: str = ""
    highlighted: Collection[int] = ()
    """Indices of the rows in bold."""

    @property
    def numeric(self) -> list[bool]:
        """Whether each column is aligned to the right."""
        return [any(cell.value is not None for cell in column) for column in zip(*self.rows, strict=True)]


def build_table(
    title: str, items: Sequence[T], columns: Iterable[Column[T]], note: str = "",
    highlight: Callable[[T], bool] = lambda _: False,
) -> Table:  # fmt: skip
    """Build a table with a row per item. Columns without any value are omitted."""
    cells = [(heading, [read(item) for item in items]) for heading, read in columns]
    cells = [(heading, column) for heading, column in cells if any(column)]
    rows = [
        [cell if isinstance(cell, Cell) else Cell(cell or MISSING) for cell in row]
        for row in zip(*(column for _, column in cells), strict=True)
    ]
    highlighted = {index for index, item in enumerate(items) if highlight(item)}
    return Table(title, [heading for heading, _ in cells], rows, note, highlighted)


def convert_rows(title: str, rows: Sequence[Sequence[str]], note: str = "", keep_case: bool = False) -> Table | None:
    """Convert a heading row and rows of text to a table, or return None if there are none."""
    if not rows:
        return None
    headings = rows[0] if keep_case else list(map(capitalise, rows[0]))
    return Table(title, headings, [list(map(Cell, row)) for row in rows[1:]], note)


def format_cell(value: float | None, formatter: Callable[[float], str]) -> Cell | None:
    """Return the cell of a number, or None if it is unknown or infinite."""
    return Cell(formatter(value), value) if value is not None and math.isfinite(value) else None


def format_time_cell(time: float, limit: float) -> Cell:
    """Return the cell of a time to target, which is infinite if the target was not reached within `limit` seconds."""
    return Cell(format_time(time, limit), time)


def format_score_cell(metric: Metric, score: float | None) -> Cell | None:
    """Return the cell of a score."""
    return format_cell(score, lambda value: metric.format_value(value, 1))


def format_traffic(size: float) -> str:
    """Format bytes as megabytes."""
    return f"{format_number(size / 1e6)} MB"


def _format_span(values: Collection[float], formatter: Callable[[float], str]) -> Cell | None:
    """Format the range of several values, such as "32.6 to 43.8 s". Infinite values are censored."""
    if len(values) < 2 or any(map(math.isnan, values)) or math.isinf(low := min(values)):
        return None
    if math.isinf(high := max(values)):
        return Cell(f"{formatter(low)} or more", low)
    first, last = formatter(low), formatter(high)
    unit = last[len(last.rstrip("% sxMBkJ")) :]
    return Cell(last if first == last else f"{first.removesuffix(unit)} to {last}", low)


def _format_speedup(row: AlgorithmSummary, summary: Summary) -> Cell | None:
    if row.algorithm == summary.baseline:
        return Cell("baseline", 1.0) if any(other.speedup for other in summary.ranked if other is not row) else None
    if (speedup := row.speedup) is None:
        return None
    return Cell(f"{speedup.bound} {format_factor(speedup.factor, speedup.bound)}".strip(), speedup.factor)


def _format_speedup_interval(row: AlgorithmSummary, summary: Summary) -> Cell | None:
    if row.algorithm == summary.baseline or not (row.speedup and row.speedup.interval):
        return None
    low, high = row.speedup.interval
    if low > 0:
        return _format_span((low, high), lambda factor: f"{factor:,.{2 if factor < 10 else 1}f}x")
    return Cell(f"up to {high:.2f}x" if math.isfinite(high) else "unbounded", 0.0)


class _Row(NamedTuple):
    summary: Summary
    result: AlgorithmSummary
    values: AxisValues

    @property
    def is_leader(self) -> bool:
        is_ranked = len(self.summary.ranked) > 1 and math.isfinite(self.result.time.value)
        return is_ranked and any(self.result is leader for leader in self.summary.winners)


def _list_columns(rows: Sequence[_Row], goal: str) -> list[Column[_Row]]:
    """Return the columns with the time to target, the speedup and the final score."""
    baselines = {row.summary.get_name(row.summary.baseline) for row in rows}
    is_mixed, is_partial = len(baselines) > 1, any(0 < r.num_reached < r.num_seeds for _, r, _ in rows)
    speedup = "Untuned speedup" if any(row.summary.is_untuned for row in rows) else "Speedup"
    metrics = {row.summary.metric.name for row in rows}
    is_uneven = not is_partial and len({row.result.num_seeds for row in rows}) > 1

    def format_name(row: _Row) -> str:
        name = row.summary.get_name(row.result.algorithm)
        if row.result.is_control:
            name += " (control)"
        return name

    def format_interval(row: _Row) -> Cell | None:
        has_interval = describe_interval(row.result.num_seeds) != describe_interval(1)
        return _format_span((row.result.time.low, row.result.time.high), format_time) if has_interval else None

    def build_timing_column(heading: str) -> Column[_Row]:
        return heading, lambda row: row.result.timing and Cell(*format_timing_cells(row.result.timing)[heading])

    timing = rows[0].result.timing
    return [
        ("Algorithm", format_name),
        (f"Time to {goal}", lambda row: Cell(format_outcome(row.result), row.result.time.value)),
        ("Seeds", lambda row: Cell(str(row.result.num_seeds), row.result.num_seeds) if is_uneven else None),
        ("Range over seeds", lambda row: _format_span(row.result.times.values(), format_time)),
        ("95% CI of time", format_interval),
        ("Seeds that reach it", lambda row: _format_reached(row.result) if is_partial else None),
        (
            speedup + ("" if is_mixed else f" over {min(baselines)}"),
            lambda row: _format_speedup(row.result, row.summary),
        ),
        ("95% CI of speedup", lambda row: _format_speedup_interval(row.result, row.summary)),
        ("Traffic", lambda row: format_cell(row.result.bytes_to_target, format_traffic)),
        ("Energy", _format_energy),
        (f"Final {min(metrics) if len(metrics) == 1 else 'score'}", _format_final_score),
        ("Held model", _format_held_score),
        *map(build_timing_column, format_timing_cells(timing) if timing else ()),
        ("Incidents", lambda row: format_short_stalls(row.result.incidents)),
    ]


def _format_energy(row: _Row) -> Cell | None:
    if row.result.energy is None:
        return None
    return format_cell(row.result.energy.to_target.value, format_joules)


def _format_final_score(row: _Row) -> Cell | None:
    if row.result.final is None:
        return None
    return format_score_cell(row.summary.metric, row.result.final.value)


def _format_held_score(row: _Row) -> Cell | None:
    """Format the final score of the model that is held, if the average is ranked."""
    summary, result = row.summary, row.result
    if summary.score != AVERAGE or not result.final or not any(other.scores for other in summary.algorithms):
        return None
    return format_score_cell(summary.metric, result.scores[WORKERS].final if result.scores else result.final.value)


def _format_reached(result: AlgorithmSummary) -> Cell:
    return Cell(f"{result.num_reached} of {result.num_seeds}", result.num_reached / result.num_seeds)


def _describe_columns(rows: Sequence[_Row]) -> str:
    seeds, sustain = sorted({row.result.num_seeds for row in rows}), rows[0].summary.sustain
    count = f"{seeds[0]} to {seeds[-1]}" if seeds[1:] else seeds[0]
    sentences = [f"Medians of {count} seeds; the final score is a mean." if seeds[-1] > 1 else "One seed."]
    held = f" and holds for {sustain} consecutive evaluations" if sustain > 1 else ""
    if rows[0].summary.is_timing_only:
        sentences.append("Values are per step. Exposed: communication that computation does not hide.")
        sentences += dict.fromkeys(f"{line}." for row in rows for line in row.summary.program_usage)
    else:
        sentences.append(f"Costs are counted until the target is first reached{held}.")
        sentences += filter(None, dict.fromkeys(name_score(row.summary) for row in rows))
    if any(map(_format_held_score, rows)):
        sentences.append(HELD_NOTE)
    if seeds[-1] > 1:
        sentences.append("A range spans all seeds; CI is a confidence interval.")
    if any(row.is_leader for row in rows):
        sentences.append("Bold: the fastest, and any that tie with it.")
    return " ".join(sentences)


def build_result_table(summary: Summary) -> Table | None:
    """Build the main table of an experiment, fastest first."""
    if not (rows := [_Row(summary, result, {}) for result in summary.algorithms]):
        return None
    columns = _list_columns(rows, summary.short_goal)
    return build_table("Comparison", rows, columns, _describe_columns(rows), lambda row: row.is_leader)


def build_cost_table(comparison: Comparison) -> Table | None:
    """Build the table of the other costs of reaching the target and of the final score, each with its range."""
    if comparison.summary.is_timing_only:
        return None
    summary, runs = comparison.summary, dict(iter(comparison.milestones.groupby("algorithm")))
    finals = comparison.steps.groupby(["algorithm", "seed"])["score"].last()
    quantities: dict[str, tuple[str, Callable[[float], str]]] = {
        "bytes": ("Traffic", format_traffic), "rounds": ("Rounds", "{:,.0f}".format),
        "samples": ("Samples", "{:,.0f}".format), "energy": ("Energy", format_joules),
        "epoch": ("Time per epoch", format_time),
    }  # fmt: skip

    def list_columns(name: str, heading: str, formatter: Callable[[float], str]) -> list[Column[str]]:
        return [
            (heading, lambda label: format_cell(comparison.costs[label][name].value, formatter)),
            (f"{heading}: range", lambda label: _format_span(list(runs[label][name]), formatter)),
        ]

    def format_finals(label: str) -> Cell | None:
        scores = finals[finals.index.get_level_values("algorithm") == label]
        return _format_span(list(scores), lambda score: summary.metric.format_value(score, 1))

    columns: list[Column[str]] = [("Algorithm", summary.get_name)]
    for name in (name for name in quantities if name in comparison.milestones):
        columns += list_columns(name, *quantities[name])
    columns.append((f"Final {summary.metric.name}: range", format_finals))
    note = f"Medians and ranges over seeds until {summary.goal} is reached. Each algorithm counts its own rounds."
    table = build_table("Costs", list(comparison.ranking), columns, note)
    return table if table.headings[1:] else None


def build_sweep_overview(sweep: SweepSummary) -> Table | None:
    """Build the table with a row per configuration of a sweep or, for a bandwidth sweep, the required bandwidths."""
    if curves := sweep.with_display_names().bandwidth_curves:
        rows = build_bandwidth_rows(curves)
        for column, axis in enumerate(curves[0].axis_values, start=1):
            rows[0][column] = format_axis(axis, [])[0]
        notes = ["Bandwidth required for each compute utilisation.", *list_bandwidth_notes(curves)]
        return convert_rows("Required bandwidth", rows, " ".join(notes))
    note = f"Median time to {sweep.goal}. A speedup is that of the fastest algorithm over the second fastest."
    rows = format_sweep_rows(sweep)
    for column, (axis, values) in enumerate(sweep.axes.items()):
        rows[0][column], ticks = format_axis(axis, values)
        for row, (configuration, _) in zip(rows[1:], sweep.configs, strict=True):
            row[column] = ticks[values.index(configuration[axis])]
    return convert_rows("Configurations", rows, note, keep_case=True)


def _build_axis_column(axis: str, values: list[str]) -> Column[_Row]:
    """Return the column of a matrix axis, which sorts in the order of the matrix."""
    title, ticks = format_axis(axis, values)
    cells = {value: Cell(tick, index) for index, (value, tick) in enumerate(zip(values, ticks, strict=True))}
    return title, lambda row: cells[row.values[axis]]


def build_sweep_table(sweep: SweepSummary, bottlenecks: Sequence[Mapping[str, str]] = ()) -> Table:
    """Build the table with a row per configuration and algorithm. `bottlenecks` has their phrases, by configuration."""
    if sweep.bandwidth_curves:
        return _build_round_table(sweep)
    rows = [_Row(summary, result, values) for values, summary in sweep.configs for result in summary.algorithms]
    causes = {id(summary): phrases for (_, summary), phrases in zip(sweep.configs, bottlenecks, strict=False)}
    columns = [*starmap(_build_axis_column, sweep.axes.items()), *_list_columns(rows, sweep.goal)]
    columns.append(("Limited by", lambda row: causes.get(id(row.summary), {}).get(row.result.algorithm)))
    return build_table("All results", rows, columns, _describe_columns(rows), lambda row: row.is_leader)


def _build_round_table(sweep: SweepSummary) -> Table:
    """Build the table of a bandwidth sweep, with the mean round of each algorithm in each configuration."""
    curves = sweep.with_display_names().bandwidth_curves
    rows = []
    for curve in curves:
        for point in curve.points:
            stats = point.stats
            row = [Cell(curve.algorithm), *map(Cell, curve.axis_values.values())]
            row.append(Cell(format_bandwidth(point.rate), point.rate))
            row.append(Cell(f"{stats.utilisation:.1%}", stats.utilisation))
            times = (stats.computing + stats.blocked, stats.computing, round(stats.blocked, 6))
            row += [Cell(format_time(time), time) for time in times]
            row.append(Cell(format_volume(stats.sent), stats.sent))
            rows.append(row)
    axes = [format_axis(axis, [])[0] for axis in curves[0].axis_values]
    headings = ["Algorithm", *axes, "Bandwidth", "Utilisation", "Round time", "Compute", "Wait", "Traffic"]
    note = "Means per worker and round. Traffic is what a worker sends or receives, whichever is greater."
    return Table("All results", headings, rows, note)
