"""The result of a run as the terminal shows it: the headline, one table, the bottlenecks and the main caveats."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from dataclasses import replace

from rich.table import Table
from rich.text import Text

from testbed.analysis.comparison import Comparison
from testbed.analysis.measures.summary import Summary
from testbed.analysis.result_table import ResultLayout, ResultRow, View, tabulate_results
from testbed.analysis.sweep import SweepSummary
from testbed.analysis.text.explanation import describe_bottleneck, explain_speedup
from testbed.analysis.text.formatting import capitalise
from testbed.analysis.text.headline import format_headline
from testbed.analysis.text.job_cost import list_job_rows
from testbed.analysis.text.scores import describe_scores, name_score
from testbed.analysis.text.sweep import format_sweep_headline
from testbed.listing import format_count
from testbed.record.caveat import Caveat, limit_problems, select_caveats
from testbed.record.caveat_kinds import get_kind
from testbed.spec.horizon import AVERAGE
from testbed.terminal.comparison_table import build_comparison_table, build_outage_table, build_score_table
from testbed.terminal.console import CONSOLE, Block, create_table
from testbed.terminal.cost_table import format_costs
from testbed.terminal.sweep_table import build_epoch_table, fit_sweep_tables

MAX_CAVEATS = 3
"""Number of errors and warnings beyond which minor ones are only counted, without `--verbose`."""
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
        causes = [item for item in caveats if item.severity == "error" or get_kind(item.kind).affects_training]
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
    has_ddp = any(row.ddp for row in list_job_rows(sweep.configs))
    if sweep.has_costs or sweep.bandwidth_curves or has_ddp:  # otherwise, the table above has the step times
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


def _format_caveats(caveats: Sequence[Caveat], verbose: bool, max_shown: int) -> Iterator[str]:
    """Yield a paragraph with the most important caveats and a count of the others, if there are any."""
    if verbose:
        max_shown = len(caveats)
    shown, num_omitted = limit_problems(caveats, max_shown)
    for note in select_caveats(caveats, ["note"]):
        if verbose or get_kind(note.kind).is_result:
            shown.append(note)

    lines = []
    for caveat in shown:
        texts: Sequence[str] = [str(caveat)]
        if caveat.details and (verbose or len(caveat.details) == 1):
            texts = caveat.details
        for text in texts:
            lines.append(f"{capitalise(caveat.severity)}: {text.removesuffix('.')}.")
    if num_omitted:
        lines.append(f"{format_count(num_omitted, 'more warning')}; see the report or add --verbose.")
    if lines:
        yield "\n".join(lines)
