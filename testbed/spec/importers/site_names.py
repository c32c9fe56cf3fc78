"""Names of sites: as in the file that they come from, in any script.

The kernel never sees these names (`testbed.network.planner`).
"""

from __future__ import annotations

import re
import unicodedata
from collections import Counter
from collections.abc import Iterable, Sequence

from testbed.spec.parsing.diagnostics import shown

LONGEST_SITE = 100
"""characters; place names have up to 60, and a whole table in one cell should not pass for one."""
_FORMER_LENGTH = 10
_FORMER_HOSTS = re.compile(r"server|w\d+")
_REGION = re.compile(r".*-(?:north|south|east|west|central)-\d+")


def tidy(word: str) -> str:
    """Normalise a name: composed letters, single spaces, no control or format characters."""
    visible = "".join(char for char in word if char.isspace() or unicodedata.category(char) not in ("Cc", "Cf"))
    return unicodedata.normalize("NFC", " ".join(visible.split()))


def site_name_fault(name: str) -> str:
    """Why a site cannot have that name, and the remedy; empty if it can."""
    if not name:
        return "a site needs a name."
    if name != tidy(name):
        return (
            f"{shown(name)} cannot name a site: it has extra spaces or invisible characters; write {shown(tidy(name))}."
        )
    if ">" in name:
        return f'{shown(name)} cannot name a site: "a>b" means from a to b in records; write it without ">".'
    if len(name) > LONGEST_SITE:
        return f"{shown(name)} has {len(name)} characters, and a site's name at most {LONGEST_SITE}; shorten it."
    return ""


def numbered(words: Sequence[str]) -> tuple[str, ...]:
    """A unique name for each place: two that are called Valencia become `Valencia 1` and `Valencia 2`."""
    count, taken, names = Counter(words), set(words), []
    for word in words:
        name, number = word, 0
        while count[word] > 1 and name in taken:
            number += 1
            name = f"{word} {number}"
        taken.add(name)
        names.append(name)
    return tuple(names)


def former_names(words: Iterable[str]) -> tuple[str, ...]:
    """The names that version 0.1.0 gave these places, so that its files still work: "New York" was `new-york`.

    Lower-case Latin letters, digits and hyphens, ten at most; unique, so a second "Washington DC" was `washingt-2`.
    """
    taken: set[str] = set()
    names = []
    for word in words:
        plain = unicodedata.normalize("NFKD", word).encode("ascii", "ignore").decode().lower()
        stem = re.sub(r"[^a-z0-9]+", "-", plain).strip("-")
        if not stem[:1].isalpha():
            stem = f"site{stem}"
        name, number = _cut(stem), 1
        while name in taken or _FORMER_HOSTS.fullmatch(name):
            number += 1
            name = _cut(stem, f"-{number}")
        taken.add(name)
        names.append(name)
    return tuple(names)


def other_names(words: Sequence[str], sites: Sequence[str]) -> dict[str, str]:
    """Other names of each site: its own in lower case, and what version 0.1.0 made of `words`.

    Ambiguous names are left out: `washington` is Washington and, formerly, Washington DC. So are former names that look
    like a cloud region: `ap-south-2` was ap-southeast-2.
    """
    meanings: dict[str, set[str]] = {}
    for site in sites:
        meanings.setdefault(site.casefold(), set()).add(site)
    for former, site in zip(former_names(words), sites, strict=True):
        if not _REGION.fullmatch(former):
            meanings.setdefault(former, set()).add(site)
    return {word: meant.pop() for word, meant in meanings.items() if len(meant) == 1}


def _cut(stem: str, end: str = "") -> str:
    return stem[: _FORMER_LENGTH - len(end)].rstrip("-") + end
