"""The table of times to target, with a column for each configuration."""

import math
from collections.abc import Mapping

from testbed.analysis.measures.algorithm_summary import AlgorithmSummary
from testbed.analysis.measures.summary import Summary
from testbed.analysis.text.formatting import escape_markdown, format_markdown_table
from testbed.analysis.text.outcomes import format_time_or_failure
from testbed.spec.horizon import WORKERS


def format_time_table(columns: Mapping[str, Summary]) -> str:
    """Format the median seconds to target with a row per algorithm, with the fastest and its ties in bold.

    The time of the model that is not ranked follows in parentheses, with its name, unless it repeats the same lower
    bound. A cell is empty if the algorithm did not run in that configuration.
    """
    cells: dict[str, dict[str, str]] = {}
    names: dict[str, str] = {}
    for name, summary in columns.items():
        names |= summary.display_names
        other_model = "averaged" if summary.ranked_score == WORKERS else "own"
        for result in summary.algorithms:
            time = _format_time(result.time.value, result, result.bounds.value)
            others = [
                _format_time(item.time, result, summary.get_score_bound(result, score))
                for score, item in result.scores.items()
                if score != summary.ranked_score
            ]
            if others == [time] and math.isinf(result.time.value):
                others = []
            text = f"**{time}**" if result in summary.winning_rows else time
            for other in others:
                text += f" ({other_model}: {other})"
            cells.setdefault(result.algorithm, {})[name] = text
    controls = {result.algorithm for summary in columns.values() for result in summary.algorithms if result.is_control}
    labels = sorted(cells, key=lambda label: (label in controls, -len(cells[label]), label))
    rows = [
        [escape_markdown(names.get(label, label)), *(cells[label].get(name, "") for name in columns)]
        for label in labels
    ]
    return format_markdown_table(["Algorithm", *map(escape_markdown, columns)], rows)


def _format_time(time: float, result: AlgorithmSummary, bound: float) -> str:
    return format_time_or_failure(result, time, bound).removesuffix(" s")
