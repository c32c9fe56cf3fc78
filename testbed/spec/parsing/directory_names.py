"""Validation of experiment, algorithm and program names, which are used as directory names."""

import re
import unicodedata

MAX_BYTES = 192
"""Maximum name length, leaving space for prefixes and suffixes within the file system limit of 255 bytes."""


def is_valid_name(name: str, pattern: re.Pattern[str]) -> bool:
    """Match `name` against an ASCII `pattern`, treating all Unicode letters, marks and digits as letters."""
    folded = "".join("a" if unicodedata.category(character)[0] in "LMN" else character for character in name)
    return pattern.fullmatch(folded) is not None and len(name.encode()) <= MAX_BYTES
