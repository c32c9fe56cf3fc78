"""The result of a run as the terminal shows it: the headline, one table, the bottlenecks and the main caveats."""

from __future__ import annotations

import math
from collections.abc import Callable, Iterator, Sequence
from dataclasses import replace

from rich.table import Table
from rich.text import Text

from testbed.analysis.comparison import Comparison
from testbed.analysis.measures.summary import AlgorithmSummary, Summary
from testbed.analysis.quantities import (
    MISSING,
    choose_byte_unit,
    format_factor,
    format_joules,
    format_number,
    format_time,
)
from testbed.analysis.sweep import SweepSummary
from testbed.analysis.text.explanation import describe_bottleneck, explain_speedup
from testbed.analysis.text.failures import INCIDENT_KINDS
from testbed.analysis.text.formatting import capitalise, format_count
from testbed.analysis.text.headline import format_headline, format_outcome
from testbed.analysis.text.scores import describe_scores, name_score
from testbed.analysis.text.step_timing import format_timing_cells
from testbed.analysis.text.sweep import format_sweep_headline
from testbed.record.caveat import PROBLEMS, SEVERITIES, Caveat, select_caveats
from testbed.spec.horizon import AVERAGE
from testbed.terminal.comparison_table import build_comparison_table, build_outage_table, build_score_table
from testbed.terminal.console import CONSOLE, Block, create_table
from testbed.terminal.cost_table import format_costs
from testbed.terminal.sweep_table import build_epoch_table, fit_sweep_tables

MAX_CAVEATS = 3
"""Number of errors and warnings that are shown without `--verbose`."""
RESULT_KINDS = ("privacy", "control", "sites")
"""Kinds of caveat that are results, and so are always shown."""
TRAINING_KINDS = ("algorithm", "data", "privacy", "target", "version", *INCIDENT_KINDS)
"""Kinds of warning that may explain why nothing was learned."""
MAX_EXPLAINED = 6
"""Number of algorithms above which only the fastest and the slowest are explained without `--verbose`."""


def format_answer(comparison: Comparison, verbose: bool = False, max_caveats: int = MAX_CAVEATS) -> Iterator[Block]:
    """Yield the paragraphs and tables of an experiment's result. `verbose` adds all statistics and caveats."""
    summary = comparison.summary
    headline = format_headline(summary, brief=True)
    yield headline
    yield build_answer_table(summary)
    caveats = [item for item in summary.caveats if item.text not in headline]
    if summary.learned_nothing and not verbose:  # warnings about the ranking do not matter yet
        causes = [item for item in caveats if item.severity == "error" or item.kind in TRAINING_KINDS]
        yield from _format_caveats(causes, verbose, max_caveats)
        return
    yield from format_costs([({}, summary)])
    labels = list(comparison.bottlenecks)
    if len(labels) > MAX_EXPLAINED and not verbose:
        labels = [*labels[:2], labels[-1]]
    lines = [scores] if (scores := describe_scores(summary)) else []
    lines += [describe_bottleneck(comparison, label) for label in labels]
    if lines := lines + [f"{line}." for line in summary.program_usage]:
        yield "\n".join(lines)
    if verbose and not comparison.results.lacks_dataset:  # these tables are about scores
        named = replace(summary.with_display_names(), caveats=(), program_usage=())
        yield from filter(None, (build_comparison_table(named), build_score_table(named), build_outage_table(named)))
        fastest = [row.algorithm for row in summary.ranked[:2]]
        yield from filter(None, [explain_speedup(comparison, *fastest)] if fastest[1:] else [])
    yield from _format_caveats(caveats, verbose, max_caveats)


def format_sweep_answer(sweep: SweepSummary, verbose: bool = False, max_caveats: int = MAX_CAVEATS) -> Iterator[Block]:
    """Yield the paragraphs and tables of a sweep's result. `verbose` adds the times per epoch and all caveats."""
    yield format_sweep_headline(sweep, brief=True)
    yield from fit_sweep_tables(sweep, CONSOLE.width)
    if sweep.has_costs or sweep.bandwidth_curves:  # otherwise, the table above has the step times
        yield from format_costs(sweep.configs)
    averaged = (summary for _, summary in sweep.configs if summary.score == AVERAGE)
    yield from filter(None, dict.fromkeys(map(name_score, averaged)))
    timed = (summary for _, summary in sweep.configs if summary.is_timing_only)
    yield from dict.fromkeys(f"{line}." for summary in timed for line in summary.program_usage)
    yield from filter(None, [build_epoch_table(sweep)] if verbose else [])
    yield from _format_caveats(sweep.caveats, verbose, max_caveats)


def build_answer_table(summary: Summary) -> Table:
    """Build a table with one line per algorithm and one value per cell. Columns without information are omitted."""
    rows, metric = summary.algorithms, summary.metric
    size, unit = choose_byte_unit(max((row.bytes_to_target or 0 for row in rows), default=0))
    speedup = "Untuned speedup" if summary.is_untuned else "Speedup"
    score_heading = metric.name.upper() if metric.name.upper() in metric.label else capitalise(metric.name)
    num_seeds = max((row.num_seeds for row in rows), default=0)
    is_even = all(row.num_seeds == num_seeds for row in rows if not row.is_control or _format_range(row))
    columns: dict[str, Callable[[AlgorithmSummary], object]] = {
        f"Time to {summary.goal}": format_outcome,
        f"Range of {num_seeds}" if is_even else "Range": _format_range,
        "Seeds": lambda row: None if is_even else row.num_seeds,
        "Reached": lambda row: f"{row.num_reached} of {row.num_seeds}",
        speedup: lambda row: _format_speedup(row, summary),
        "Traffic": lambda row: row.bytes_to_target and f"{format_number(row.bytes_to_target / size)} {unit}",
        "Energy": lambda row: row.energy and row.num_reached and format_joules(row.energy.to_target.value),
        score_heading: lambda row: row.final and metric.format_value(row.final.value, 1),
    }
    if all(row.num_reached in (0, row.num_seeds) for row in rows):
        del columns["Reached"]
    else:
        del columns["Seeds"]
    if all(math.isfinite(row.time.value) for row in rows):
        del columns[score_heading]
    if len(summary.ranked) < 2 or not summary.leaders:
        del columns[speedup]
    cells = {heading: [str(read(row) or MISSING) for row in rows] for heading, read in columns.items()}
    cells = {heading: column for heading, column in cells.items() if set(column) != {MISSING}}
    if timings := [format_timing_cells(row.timing) for row in rows if row.timing]:
        cells = {"Step": [format_outcome(row) if row.timing else MISSING for row in rows]}
        for key in timings[0]:
            cells[key] = [format_timing_cells(row.timing)[key][0] if row.timing else MISSING for row in rows]
    names = [summary.get_name(row.algorithm) + (" (control)" if row.is_control else "") for row in rows]
    table = create_table(["Algorithm"], list(cells))
    for row, *texts in zip(rows, names, *cells.values(), strict=True):
        table.add_row(*map(Text, texts), style="bold" if row in summary.winners else "")
    return table


def _format_range(row: AlgorithmSummary) -> str:
    """Format the range over seeds: "33-44 s", or "from 33 s" if a seed missed the target."""
    if row.num_seeds == 1 or math.isinf(row.time.value):
        return ""
    low, high = min(row.times.values()), max(row.times.values())
    if math.isinf(high):
        return f"from {format_time(low)}"
    return f"{format_number(low)}\N{EN DASH}{format_time(high)}" if low < high else format_time(low)


def _format_speedup(row: AlgorithmSummary, summary: Summary) -> str:
    if row.algorithm == summary.baseline:
        return "baseline"
    return f"{row.speedup.bound} {format_factor(row.speedup.factor, row.speedup.bound)}".strip() if row.speedup else ""


def _format_caveats(caveats: Sequence[Caveat], verbose: bool, limit: int) -> Iterator[str]:
    """Yield a paragraph with the most severe caveats and a count of the others, if there are any."""
    selected = select_caveats(caveats, SEVERITIES if verbose else PROBLEMS)
    shown = selected if verbose else sorted(selected, key=lambda item: (item.severity, not item.action))[:limit]
    findings = [item for item in caveats if item.kind in RESULT_KINDS and item not in shown]
    selected = [*dict.fromkeys([*selected, *findings])]
    shown = shown + findings
    lines = [
        f"{capitalise(item.severity)}: {line.removesuffix('.')}."
        for item in shown
        for line in (item.details if item.details and (verbose or len(item.details) == 1) else [str(item)])
    ]
    if count := len(selected) - len(shown):
        lines.append(f"{format_count(count, 'more warning')}; see the report or add --verbose.")
    if lines:
        yield "\n".join(lines)
