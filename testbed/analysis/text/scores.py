"""Table of the consensus and per-worker scores of decentralised methods."""

from __future__ import annotations

from testbed.analysis.measures.summary import Summary
from testbed.analysis.text.headline import format_seconds
from testbed.spec.horizon import CONSENSUS, WORKERS

NAMES = {CONSENSUS: "consensus model", WORKERS: "workers' models"}


def format_score_table(summary: Summary) -> list[list[str]]:
    """Return a heading row and a row for each decentralised method; empty if there is none."""
    rows = [["algorithm"]]
    for score, name in NAMES.items():
        name += " (ranked)" if score == summary.score else ""
        rows[0] += [f"{name}: time to {summary.short_goal}", f"{name}: final {summary.metric.name}"]
    for result in summary.algorithms:
        if result.scores:
            rows.append([result.algorithm])
            for outcome in (result.scores[score] for score in NAMES):
                rows[-1] += [format_seconds(outcome.time, result.limit), summary.metric.format_value(outcome.final, 1)]
    return rows if len(rows) > 1 else []


def format_score_note(summary: Summary) -> str:
    """Explain the columns of `format_score_table`."""
    frequency = ", measured at every fifth evaluation and at the end" if summary.score == CONSENSUS else ""
    return f"Consensus model: the average of the workers' models. Workers' models: their mean score{frequency}."
