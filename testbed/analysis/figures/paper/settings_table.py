"""The table of each entry's settings, searched values and reference, in LaTeX."""

from collections.abc import Sequence

from testbed.analysis.entries import EntryText, describe_entries
from testbed.analysis.text.file_names import strip_paths
from testbed.analysis.text.latex import COLUMN_WIDTH, PLAIN_RULES, break_long_words, format_table
from testbed.record.results import Results

MAX_ROWS = 12
"""Number of entries in one table, since a float cannot continue on the next page."""
NAME_WIDTH = 0.2
SEARCHED_WIDTH = 0.3
"""Widths of columns as fractions of the line."""


def format_settings_tables(configs: Sequence[Results]) -> list[str]:
    """Return the table as one or more floats; none if the experiment has only programs."""
    entries = describe_entries(configs)
    caption = "The settings and the reference of each algorithm. Other settings have their defaults."
    if len(configs) > 1:
        caption += " Settings with several values differ between configurations."
    floats = []
    for start in range(0, len(entries), MAX_ROWS):
        name = f"settings-{start + 1}" if start else "settings"
        floats.append(format_table(name, caption, _format_entries(entries[start : start + MAX_ROWS]), is_wide=False))
    return floats


def _format_entries(entries: Sequence[EntryText]) -> str:
    widths = [NAME_WIDTH, 1 - NAME_WIDTH]
    if any(entry.searched for entry in entries):
        widths = [NAME_WIDTH, 1 - NAME_WIDTH - SEARCHED_WIDTH, SEARCHED_WIDTH]
    lines = [
        r"\centering\scriptsize\setlength{\tabcolsep}{0pt}\smallskip",
        PLAIN_RULES,
        r"\def\wrapped#1#2{\parbox[t]{#1\linewidth}{\raggedright\advance\rightskip1em\strut#2\strut}}",
        rf"\begin{{tabular}}{{{'l' * len(widths)}}}",
        r"\toprule",
        _format_row(["Algorithm", "Settings", "Searched"], widths),
        r"\midrule",
    ]
    for entry in entries:
        lines.append(_format_row([entry.name, strip_paths(entry.settings), strip_paths(entry.searched)], widths))
        if entry.source:
            source = _format_cell(entry.source, 1 - NAME_WIDTH)
            lines.append(rf"& \multicolumn{{{len(widths) - 1}}}{{l}}{{\itshape{source}}} \\")
        lines.append(r"\noalign{\vskip2pt}")
    return "\n".join([*lines, r"\bottomrule", r"\end{tabular}"])


def _format_row(cells: Sequence[str], widths: Sequence[float]) -> str:
    """Format as many cells as there are widths."""
    return " & ".join(map(_format_cell, cells, widths, strict=False)) + r" \\"


def _format_cell(text: str, width: float) -> str:
    return rf"\wrapped{{{width:g}}}{{{break_long_words(text, width * COLUMN_WIDTH)}}}"
