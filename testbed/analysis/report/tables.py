"""The tables of the report and the dashboard. A cell holds one value, and every interval has its own column."""

from collections.abc import Callable, Mapping, Sequence
from functools import partial

from testbed.analysis.comparison import Comparison
from testbed.analysis.measures.summary import Summary
from testbed.analysis.quantities import format_joules, format_time, format_volume
from testbed.analysis.result_table import ResultLayout, ResultRow, View, tabulate_results
from testbed.analysis.speed_tables import list_speed_tables
from testbed.analysis.sweep import SweepSummary
from testbed.analysis.tables import (
    Cell,
    Column,
    Table,
    build_table,
    convert_rows,
    format_cell,
    format_span,
    format_traffic,
)
from testbed.analysis.text.axis_labels import format_axis
from testbed.analysis.text.final_scores.sweep import describe_score_table, format_score_rows
from testbed.analysis.text.link_speed import build_bandwidth_rows, format_bandwidth, list_bandwidth_notes
from testbed.analysis.text.sweep import format_sweep_rows


def build_result_table(summary: Summary) -> Table | None:
    """Build the main table of an experiment, best first."""
    if not summary.algorithms:
        return None
    rows = [ResultRow(summary, result) for result in summary.algorithms]
    return tabulate_results(ResultLayout(rows, View.FULL, summary.short_goal))


def build_cost_table(comparison: Comparison) -> Table | None:
    """Build the table of the other costs of reaching the target and of the final score, each with its range."""
    if comparison.summary.is_timing_only:
        return None
    summary = comparison.summary
    runs = dict(iter(comparison.milestones.groupby("algorithm")))
    finals = comparison.steps.groupby(["algorithm", "seed"])["score"].last()
    quantities: dict[str, tuple[str, Callable[[float], str]]] = {
        "bytes": ("Traffic", format_traffic), "rounds": ("Rounds", "{:,.0f}".format),
        "samples": ("Samples", "{:,.0f}".format), "energy": ("Energy", format_joules),
        "epoch": ("Time per epoch", format_time),
    }  # fmt: skip

    def list_columns(name: str, heading: str, formatter: Callable[[float], str]) -> list[Column[str]]:
        return [
            (heading, lambda label: format_cell(comparison.costs[label][name].value, formatter)),
            (f"{heading}: range", lambda label: format_span(list(runs[label][name]), formatter)),
        ]

    def format_finals(label: str) -> Cell | None:
        if comparison.ranking[label].has_always_diverged:
            return None
        scores = finals[finals.index.get_level_values("algorithm") == label]
        return format_span(list(scores), partial(summary.format_score, beside=[scores.min(), scores.max()]))

    columns: list[Column[str]] = [("Algorithm", summary.get_name)]
    for name, (heading, formatter) in quantities.items():
        if name in comparison.milestones:
            columns += list_columns(name, heading, formatter)
    columns.append((f"Final {summary.metric.name}: range", format_finals))
    note = "Medians and ranges over seeds."
    if summary.has_target:
        note = f"Medians and ranges over seeds until {summary.goal} is reached. Each algorithm counts its own rounds."
    table = build_table("Costs", list(comparison.ranking), columns, note)
    if len(table.headings) < 2:
        return None
    return table


def build_sweep_overview(sweep: SweepSummary) -> Table | None:
    """Build the table with a row per configuration of a sweep or, for a bandwidth sweep, the required bandwidths."""
    if curves := sweep.with_display_names().bandwidth_curves:
        rows = build_bandwidth_rows(curves)
        for column, axis in enumerate(curves[0].axis_values, start=1):
            rows[0][column] = format_axis(axis, [])[0]
        notes = ["Bandwidth required for each compute utilisation.", *list_bandwidth_notes(curves)]
        return convert_rows("Required bandwidth", rows, " ".join(notes))
    note = f"Median time to {sweep.goal}."
    if len(sweep.algorithms) > 1:
        note += " A speedup is that of the fastest algorithm over the second fastest."
    return _convert_sweep_rows(sweep, "Configurations", format_sweep_rows(sweep), note)


def build_sweep_scores(sweep: SweepSummary) -> Table | None:
    """Build the table with the final scores of each configuration, unless they cannot be compared."""
    return _convert_sweep_rows(sweep, "Final scores", format_score_rows(sweep), describe_score_table(sweep))


def build_speed_tables(sweep: SweepSummary) -> list[Table]:
    """Build the tables of the speedups over a chosen baseline, and of the times for a fixed amount of work."""
    tables = (_convert_sweep_rows(sweep, item.title, item.rows, item.note) for item in list_speed_tables(sweep))
    return [table for table in tables if table]


def _convert_sweep_rows(sweep: SweepSummary, title: str, rows: list[list[str]], note: str) -> Table | None:
    """Convert rows that start with the values of the axes, and move the units of those to the headings."""
    if not rows:
        return None
    for column, (axis, values) in enumerate(sweep.axes.items()):
        rows[0][column], ticks = format_axis(axis, values, sweep.axis_links.get(axis, ""))
        for row in rows[1:]:
            row[column] = ticks[values.index(row[column])]
    return convert_rows(title, rows, note, keep_case=True)


def _build_axis_column(axis: str, values: list[str], link: str) -> Column[ResultRow]:
    """Return the column of a matrix axis, which sorts in the order of the matrix."""
    title, ticks = format_axis(axis, values, link)
    cells = {value: Cell(tick, index) for index, (value, tick) in enumerate(zip(values, ticks, strict=True))}
    return title, lambda row: cells[row.axis_values[axis]]


def build_sweep_table(sweep: SweepSummary, bottlenecks: Sequence[Mapping[str, str]] = ()) -> Table:
    """Build the table with a row per configuration and algorithm. `bottlenecks` has their phrases, by configuration."""
    if sweep.bandwidth_curves:
        return _build_round_table(sweep)
    rows = []
    for values, summary in sweep.configs:
        rows += [ResultRow(summary, result, values) for result in summary.algorithms]
    causes = {id(summary): phrases for (_, summary), phrases in zip(sweep.configs, bottlenecks, strict=False)}

    def get_cause(row: ResultRow) -> str | None:
        return causes.get(id(row.summary), {}).get(row.result.algorithm)

    axes = [_build_axis_column(axis, values, sweep.axis_links.get(axis, "")) for axis, values in sweep.axes.items()]
    return tabulate_results(ResultLayout(rows, View.FULL, sweep.goal), "All results", axes, [("Limited by", get_cause)])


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
