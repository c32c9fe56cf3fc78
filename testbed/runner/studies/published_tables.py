"""The kinds of table in the manual. Each function formats the summaries that a page names."""

from __future__ import annotations

from collections.abc import Callable
from textwrap import fill

from testbed.analysis.markdown.gallery import WIDTH
from testbed.analysis.text.formatting import format_count
from testbed.runner.studies.published import Publication


def format_caption(*publications: Publication) -> str:
    """Format the command and the number of runs of each summary."""
    parts = []
    for item in publications:
        trials = f" after {format_count(item.num_trials, 'trial')}" if item.num_trials else ""
        parts.append(f"`{item.command}`: {format_count(item.num_runs, 'run')} on `{item.engine}`{trials}.")
    return fill(f"*{' '.join(parts)}*", WIDTH, break_on_hyphens=False, break_long_words=False)


TABLES: dict[str, Callable[..., str]] = {"caption": format_caption}
