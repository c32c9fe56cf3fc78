"""The result of a run as the terminal shows it: the headline, one table, the bottlenecks and the main caveats."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from dataclasses import replace

from rich.table import Table
from rich.text import Text

from testbed.analysis.comparison import Comparison
from testbed.analysis.measures.summary import Summary
from testbed.analysis.sweep import SweepSummary
from testbed.analysis.tables import ResultLayout, ResultRow, View, tabulate_results
from testbed.analysis.text.explanation import describe_bottleneck, explain_speedup
from testbed.analysis.text.failures import INCIDENT_KINDS
from testbed.analysis.text.formatting import capitalise, format_count
from testbed.analysis.text.headline import format_headline
from testbed.analysis.text.scores import describe_scores, name_score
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
    rows = [ResultRow(summary, result) for result in summary.algorithms]
    content = tabulate_results(ResultLayout(rows, View.BRIEF, summary.goal))
    table = create_table(content.headings[:1], content.headings[1:])
    for index, row in enumerate(content.rows):
        style = "bold" if index in content.highlighted else ""
        table.add_row(*(Text(cell.text) for cell in row), style=style)
    return table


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
