"""Formatting of lists, counts, matrix labels and Markdown tables."""

import re
from collections.abc import Iterable, Sequence
from urllib.parse import quote

FORMULA = re.compile(r"(?![+-][\d.]+(?:[eE][+-]?\d+)?\Z)'*[=+@-]")
"""Pattern for text that spreadsheets interpret as a formula. Signed numbers do not match."""
_DISPLAY_LABELS = {
    "unlike data": "non-IID data",
    "unequal workers": "heterogeneous workers",
    "equal LAN": "homogeneous LAN",
    "home lines": "residential links",
    "a moving slow link": "moving slow link",
}
"""Display names of matrix labels in the bundled experiments. The labels name result directories and cannot change."""


def format_label(label: str) -> str:
    """Return the display name of a matrix label, or of a comma-separated list of labels."""
    return ", ".join(_DISPLAY_LABELS.get(name, name) for name in label.split(", "))


def format_signed_percent(error: float) -> str:
    """Format a fraction as a signed percentage, such as "+0.4%"."""
    return f"{error:+z.1%}"


def capitalise(text: str) -> str:
    """Convert the first character to upper case, leaving the rest unchanged."""
    return text[:1].upper() + text[1:]


def unescape_formula(text: str) -> str:
    """Undo `testbed.analysis.exports.escape_formulas` for a single cell."""
    return text[1:] if text.startswith("'") and FORMULA.match(text[1:]) else text


def escape_markdown(text: str) -> str:
    """Escape text so that Markdown shows it literally, on one line, in a paragraph or a table cell."""
    text = re.sub(
        r"[\\`*|]|(?<![^\W_])_|_(?![^\W_])|\](?=[(\[:])|~(?=~)|^[#>](?!\s\d)", r"\\\g<0>", " ".join(text.split())
    )
    return re.sub(r"<(?=\S)", "&lt;", re.sub(r"&(?=#?\w+;)", "&amp;", text))


class Bold(str):
    """Text that `format_text_table` sets in bold."""


def format_text_table(header: Sequence[str], rows: Iterable[Sequence[str]]) -> str:
    """Format a Markdown table whose cells are plain text, which may come from users."""

    def escape(cells: Sequence[str]) -> list[str]:
        return [("**{}**" if isinstance(cell, Bold) else "{}").format(escape_markdown(cell)) for cell in cells]

    return format_markdown_table(escape(header), map(escape, rows))


def format_code(text: str) -> str:
    """Format a Markdown code span, whose delimiter is longer than any run of backticks in the text."""
    delimiter = "`" * (1 + max(map(len, re.findall("`+", text)), default=0))
    return f"{delimiter} {text} {delimiter}" if "`" in text else f"`{text}`"


def format_image(description: str, path: str) -> str:
    """Format a Markdown image."""
    text = re.sub(r"(?<!\\)[\[\]]", r"\\\g<0>", escape_markdown(description))
    return f"![{text}]({quote(path)})"


def format_markdown_table(header: Sequence[str], rows: Iterable[Sequence[str]]) -> str:
    """Format a table whose cells are Markdown, with a trailing newline."""
    return "".join(f"| {' | '.join(cells)} |\n" for cells in [header, ["---"] * len(header), *rows])


def add_remarks(text: str, remarks: Sequence[str]) -> str:
    """Append remarks in parentheses, if there are any: "23 s (22 to 24; 2 of 3 seeds)"."""
    if not remarks:
        return text
    return f"{text} ({'; '.join(remarks)})"
