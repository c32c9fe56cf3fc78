"""Normalisation and validation of site names, which may use any script.

Kernel interface names are derived separately, in `testbed.network.planner`.
"""

import unicodedata
from collections import Counter
from collections.abc import Sequence

from testbed.spec.parsing.diagnostics import quote

MAX_SITE_NAME = 100
"""Maximum length of a site name. Real names have up to 60 characters; far longer ones indicate a parsing error."""


def clean_name(label: str) -> str:
    """Normalise a name: composed letters, single spaces, no control or format characters."""
    visible = "".join(char for char in label if char.isspace() or unicodedata.category(char) not in ("Cc", "Cf"))
    return unicodedata.normalize("NFC", " ".join(visible.split()))


def check_site_name(name: str) -> str:
    """Return an error message if `name` is not a valid site name, or an empty string."""
    if not name:
        return "site names must not be empty."
    if name != clean_name(name):
        return f"invalid site name {quote(name)}: extra spaces or invisible characters; use {quote(clean_name(name))}."
    if ">" in name:
        return f'invalid site name {quote(name)}: ">" is reserved for link directions in results.'
    if len(name) > MAX_SITE_NAME:
        return f"site name {quote(name)} has {len(name)} characters; the maximum is {MAX_SITE_NAME}."
    return ""


def make_unique(labels: Sequence[str]) -> tuple[str, ...]:
    """Make duplicate labels unique by numbering them, as in `Valencia 1` and `Valencia 2`."""
    count, used, names = Counter(labels), set(labels), []
    for label in labels:
        name, number = label, 0
        while count[label] > 1 and name in used:
            number += 1
            name = f"{label} {number}"
        used.add(name)
        names.append(name)
    return tuple(names)
