"""Validation of the names of experiments, algorithms and programs, which become folder names."""

from __future__ import annotations

import re
import unicodedata

MAX_BYTES = 192
"""File systems allow 255 bytes, and names get prefixes and suffixes."""


def is_valid_name(name: str, pattern: re.Pattern[str]) -> bool:
    """Return whether `name` matches an ASCII `pattern` if letters, marks and digits of any script count as letters."""
    folded = "".join("a" if unicodedata.category(character)[0] in "LMN" else character for character in name)
    return pattern.fullmatch(folded) is not None and len(name.encode()) <= MAX_BYTES
