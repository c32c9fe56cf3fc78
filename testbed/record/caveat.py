"""Caveats about results, and the rows of the `notes` table that store those raised by algorithms."""

from __future__ import annotations

import json
from collections.abc import Collection, Iterable
from dataclasses import dataclass
from typing import get_args

from testbed.api.datatypes import Severity

SEVERITIES: tuple[Severity, ...] = get_args(Severity)
"""All severities, most severe first."""
PROBLEMS: tuple[Severity, ...] = ("error", "warning")
"""The severities that every output displays."""
NOTE_PREFIX = "caveat:"
"""Prefix of a note's name, which continues with the severity, text and action as a JSON array."""


@dataclass(frozen=True)
class Caveat:
    """Something that a reader of the results should know."""

    kind: str
    """Category, such as "delivery"."""
    severity: Severity
    text: str
    """A sentence that stands alone, without a full stop."""
    subject: tuple[str, ...] = ()
    """Labels of the affected algorithms; empty if the whole experiment is affected."""
    action: str = ""
    """Suggested remedy, if any."""
    details: tuple[str, ...] = ()
    """One line per affected run, if `text` abbreviates them."""

    def __str__(self) -> str:
        return f"{self.text}; {self.action}" if self.action else self.text


def select_caveats(
    caveats: Iterable[Caveat], severities: Collection[Severity] = PROBLEMS, *, headline: str = "", label: str = ""
) -> list[Caveat]:
    """Return the caveats of the given severities that affect `label`, if given, and are not already in `headline`."""
    relevant = (caveat for caveat in caveats if not (label and caveat.subject) or label in caveat.subject)
    return [caveat for caveat in relevant if caveat.severity in severities and str(caveat) not in headline]


def select_quoted_caveats(caveats: Collection[Caveat], headline: str = "") -> list[Caveat]:
    """Return the errors, the warnings and any note that times are simulated, for outputs that name no engine."""
    notes = [caveat for caveat in select_caveats(caveats, ["note"]) if caveat.kind == "simulation"]
    return select_caveats(caveats, headline=headline) + notes


def encode_caveat(severity: Severity, text: str, action: str) -> str:
    """Return the name of the note that stores a caveat, on one line and without full stops at the ends.

    Raises:
        ValueError: If an argument is invalid.
    """
    if severity not in SEVERITIES:
        raise ValueError(f"unknown severity {severity!r}; choose one of {', '.join(SEVERITIES)}")
    if not (isinstance(text, str) and isinstance(action, str) and text.strip()):
        raise ValueError(f"a caveat needs a non-empty text and an action that are strings, got {text!r} and {action!r}")
    return NOTE_PREFIX + json.dumps([severity, *(" ".join(part.split()).removesuffix(".") for part in (text, action))])


def decode_caveat(name: str, label: str, display_name: str = "") -> Caveat | None:
    """Return the caveat that a note of the algorithm `label` stores, or None for any other note."""
    try:
        severity, text, action = json.loads(name.removeprefix(NOTE_PREFIX))
    except (ValueError, TypeError):
        return None
    is_caveat = name.startswith(NOTE_PREFIX) and severity in SEVERITIES
    return (
        Caveat("algorithm", severity, f"{display_name or label}: {text}", (label,), str(action)) if is_caveat else None
    )


def sort_caveats(caveats: Iterable[Caveat]) -> tuple[Caveat, ...]:
    """Sort caveats by severity, most severe first."""
    return tuple(sorted(caveats, key=lambda caveat: SEVERITIES.index(caveat.severity)))
