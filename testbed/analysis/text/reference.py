"""The sentence of an answer that gives the result of a reference, which trains on the pooled data."""

import math
from collections.abc import Sequence

from testbed.analysis.measures.algorithm_summary import AlgorithmSummary
from testbed.analysis.measures.summary import Summary
from testbed.analysis.quantities import format_time
from testbed.analysis.text.outcomes import format_final
from testbed.listing import join_names
from testbed.spec.run import PAUSE

NEVER_TRAINS = "never trains"
Result = tuple[Summary, AlgorithmSummary]
"""A reference's row, with the summary of its configuration."""


def describe_references(summaries: Sequence[Summary]) -> str:
    """Give one sentence for each reference, which covers all the configurations. Labels are shown as they are."""
    by_label: dict[str, list[Result]] = {}
    for summary in summaries:
        for row in summary.algorithms:
            if row.pools_data and not summary.is_timing_only:
                by_label.setdefault(row.algorithm, []).append((summary, row))
    sentences = []
    for label, results in by_label.items():
        text = f"With the data pooled, {label} {_describe_outcomes(results)}"
        if doubts := list(filter(None, [_describe_failure(results), _describe_tuning(results)])):
            conjunction = "as" if text.endswith(NEVER_TRAINS) else "but"
            text += f", {conjunction} {join_names(doubts)}"
        if any(row.incidents.worker_failures for _, row in results):
            text += '; set its "worker" to another'
        sentences.append(f"{text}.")
    return " ".join(sentences)


def _describe_outcomes(results: Sequence[Result]) -> str:
    """Give the range of each kind of outcome, and its number of configurations if there are several kinds."""
    by_kind: dict[str, list[tuple[float, str]]] = {}
    for summary, row in results:
        kind, value, text = _classify(summary, row)
        by_kind.setdefault(kind, []).append((value, text))
    clauses = []
    for kind, values in by_kind.items():
        ends = dict.fromkeys(text for _, text in (min(values), max(values)))
        clause = kind.format(" to ".join(ends))
        if len(by_kind) > 1:
            clause += f" in {len(values)} of {len(results)} configurations"
        clauses.append(clause)
    return join_names(clauses)


def _classify(summary: Summary, row: AlgorithmSummary) -> tuple[str, float, str]:
    """Return a verb phrase with a placeholder, and the value that belongs there, as a number and as text."""
    if summary.has_target and math.isfinite(row.time.value):
        kind = "takes {}"
        if row.num_reached < row.num_seeds:
            kind += " (some seeds miss the target)"
        return kind, row.time.value, format_time(row.time.value)
    failures = row.incidents.worker_failures.values()
    if sum(not failure.time and failure.kind != PAUSE for failure in failures) == row.num_seeds:
        return NEVER_TRAINS, 0.0, ""
    if row.has_diverged:
        return "diverges" if row.has_always_diverged else "diverges in some seeds", 0.0, ""
    if row.final is None:
        return "has no score", 0.0, ""
    kind = "ends at {}"
    if summary.ends_at_target(row):
        kind += f" (target not sustained for {summary.sustain} consecutive evaluations)"
    elif summary.has_target:
        kind += " (short of the target in half or more of the seeds)" if row.num_reached else " (target missed)"
    return kind, row.final.value, format_final(summary, row)


def _describe_tuning(results: Sequence[Result]) -> str:
    return "only it is untuned" if any(row.is_only_untuned for _, row in results) else ""


def _describe_failure(results: Sequence[Result]) -> str:
    """Describe the earliest outage of the reference's worker, or return "" if it has none."""
    failures = [failure for _, row in results for failure in row.incidents.worker_failures.values()]
    if not failures:
        return ""
    first = min(failures, key=lambda failure: failure.time)
    verb = "paused" if first.kind == PAUSE else "failed"
    text = f"its worker, {first.host}, {verb} at {format_time(first.time)}"
    if not first.time:
        text = f"its worker, {first.host}, is absent at the start"
    num_runs = sum(row.num_seeds for _, row in results)
    if len(failures) < num_runs or len(set(failures)) > 1:
        text += f" ({len(failures)} of {num_runs} runs affected)"
    return text
