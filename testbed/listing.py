"""Formatting of counts and lists of names in messages."""

from collections.abc import Iterable, Sequence

MAX_LISTED = 8
"""Number of names that a message about an input file lists."""
NUMBER_WORDS = ("no", "one", "two", "three", "four", "five", "six", "seven", "eight", "nine", "ten")


def format_count(count: int, noun: str) -> str:
    """Format a count with its noun, such as "1 run" or "1,200 runs"."""
    return f"{count:,} {noun}" + ("" if count == 1 else "s")


def spell_count(count: int, noun: str) -> str:
    """Format a count with its noun, in words up to ten: "one seed", "six seeds" or "12 seeds"."""
    if count >= len(NUMBER_WORDS):
        return format_count(count, noun)
    if count == 1:
        return f"one {noun}"
    return f"{NUMBER_WORDS[count]} {noun}s"


def join_names(names: Sequence[str]) -> str:
    """Join a non-empty sequence as "a, b and c"."""
    return " and ".join(filter(None, (", ".join(names[:-1]), names[-1])))


def join_truncated(names: Sequence[str], limit: int = 4) -> str:
    """Join the first `limit` names and count the rest, as in "a, b and 3 more"."""
    text = ", ".join(names[:limit])
    if len(names) > limit:
        text += f" and {len(names) - limit:,} more"
    return text


def list_names(names: Sequence[str], limit: int = 4) -> str:
    """Join a non-empty sequence as "a, b and c", or count the names beyond `limit`."""
    return join_names(names) if len(names) <= limit else join_truncated(names, limit)


def format_names(names: Iterable[str]) -> str:
    """Join the names in a message about an input file, and count those beyond `MAX_LISTED`."""
    return join_truncated(list(names), MAX_LISTED)
