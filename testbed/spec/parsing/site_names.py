"""Normalisation and validation of site names, which may use any script.

Kernel interface names are derived separately, in `testbed.network.planner`.
"""

from __future__ import annotations

import re
import unicodedata
from collections import Counter
from collections.abc import Iterable, Sequence

from testbed.spec.parsing.diagnostics import quote

MAX_SITE_NAME = 100
"""Maximum length of a site name. Real names have up to 60 characters; far longer ones indicate a parsing error."""
_LEGACY_LENGTH = 10
_RESERVED_NAME = re.compile(r"server|w\d+")
_REGION = re.compile(r".*-(?:north|south|east|west|central)-\d+")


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


def make_legacy_names(labels: Iterable[str]) -> tuple[str, ...]:
    """Return the site names that version 0.1.0 derived from `labels`, such as `new-york` for "New York".

    These consist of at most ten lower-case ASCII letters, digits and hyphens. Duplicates get a suffix, as in
    `washingt-2`.
    """
    used: set[str] = set()
    names = []
    for label in labels:
        ascii_label = unicodedata.normalize("NFKD", label).encode("ascii", "ignore").decode().lower()
        stem = re.sub(r"[^a-z0-9]+", "-", ascii_label).strip("-")
        if not stem[:1].isalpha():
            stem = f"site{stem}"
        name, number = _truncate(stem), 1
        while name in used or _RESERVED_NAME.fullmatch(name):
            number += 1
            name = _truncate(stem, f"-{number}")
        used.add(name)
        names.append(name)
    return tuple(names)


def build_aliases(labels: Sequence[str], sites: Sequence[str]) -> dict[str, str]:
    """Map case-folded and legacy names to their sites.

    Ambiguous aliases are omitted, such as `washington` for both Washington and Washington DC. Legacy names that
    resemble another cloud region are also omitted, such as `ap-south-2` for ap-southeast-2.
    """
    candidates: dict[str, set[str]] = {}
    for site in sites:
        candidates.setdefault(site.casefold(), set()).add(site)
    for legacy, site in zip(make_legacy_names(labels), sites, strict=True):
        if not _REGION.fullmatch(legacy):
            candidates.setdefault(legacy, set()).add(site)
    return {label: matches.pop() for label, matches in candidates.items() if len(matches) == 1}


def _truncate(stem: str, suffix: str = "") -> str:
    return stem[: _LEGACY_LENGTH - len(suffix)].rstrip("-") + suffix
