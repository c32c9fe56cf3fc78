"""Selection and storage of caveats. Those of settings have a file, and those raised by algorithms are notes."""

import json
from collections.abc import Collection, Iterable
from pathlib import Path
from typing import get_args

lazy from pydantic import TypeAdapter

from testbed.api.datatypes import Severity
from testbed.record.caveat_kinds import Consequence, get_kind
from testbed.record.json_file import read_optional, write_optional
from testbed.spec.caveat import Caveat as Caveat  # noqa: PLC0414 (re-exported)

SEVERITIES: tuple[Severity, ...] = get_args(Severity)
"""All severities, most severe first."""
PROBLEMS: tuple[Severity, ...] = ("error", "warning")
"""The severities that every output displays."""
NOTE_PREFIX = "caveat:"
"""Prefix of a note's name, which continues with the severity, text and action as a JSON array."""
PARTIAL = "partial"
"""Kind of the note that a comparison covers only a part of its experiment."""
FILE = "caveats.json"
"""The file in an experiment directory that stores the findings of the checks of its settings."""


def select_caveats(
    caveats: Iterable[Caveat], severities: Collection[Severity] = PROBLEMS, *, headline: str = "", label: str = ""
) -> list[Caveat]:
    """Return the caveats of the given severities that affect `label`, if given, and are not already in `headline`."""
    selected = []
    for caveat in caveats:
        if label and caveat.subject and label not in caveat.subject:
            continue
        if caveat.severity in severities and caveat.text not in headline:
            selected.append(caveat)
    return selected


def select_caption_notes(caveats: Iterable[Caveat]) -> list[Caveat]:
    """Return the notes that belong in a figure's caption."""
    return [note for note in select_caveats(caveats, ["note"]) if get_kind(note.kind).is_captioned]


def find_partial(caveats: Iterable[Caveat]) -> Caveat | None:
    """Return the note that marks a comparison as partial, if any."""
    return next((caveat for caveat in caveats if caveat.kind == PARTIAL), None)


def format_partial_note(caveats: Iterable[Caveat]) -> str:
    """Return the sentence that marks a comparison as partial and says how to restore the whole, or else ""."""
    return f"{note}." if (note := find_partial(caveats)) else ""


def mark_partial(answer: str, caveats: Iterable[Caveat]) -> str:
    """Put the count of the compared runs before an answer, if it is partial."""
    return f"{note.text}. {answer}" if (note := find_partial(caveats)) else answer


def is_repeated(caveat: Caveat, others: Iterable[Caveat]) -> bool:
    """Return whether a caveat is a note whose text is part of a warning, as in another configuration of a sweep."""
    return caveat.severity == "note" and any(caveat.text in other.text for other in select_caveats(others))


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
    except ValueError, TypeError:
        return None
    if not name.startswith(NOTE_PREFIX) or severity not in SEVERITIES:
        return None
    return Caveat("algorithm", severity, f"{display_name or label}: {text}", (label,), str(action))


def sort_caveats(caveats: Iterable[Caveat]) -> tuple[Caveat, ...]:
    """Sort caveats by severity, and then by consequence."""
    return tuple(sorted(caveats, key=_get_priority))


def _get_priority(caveat: Caveat) -> tuple[int, Consequence]:
    return SEVERITIES.index(caveat.severity), get_kind(caveat.kind).consequence


def is_urgent(caveat: Caveat) -> bool:
    """Return whether a user should stop for a caveat and correct the settings, rather than wait for the result."""
    kind = get_kind(caveat.kind)
    if caveat.severity == "error":
        return True
    if kind.is_urgent is None:
        return caveat.severity == "warning" and kind.consequence is Consequence.VERDICT
    return kind.is_urgent


def limit_problems(caveats: Iterable[Caveat], max_shown: int) -> tuple[list[Caveat], int]:
    """Return the errors and warnings that a brief output shows, and the number that it omits.

    Only warnings of a countable kind are omitted, once there are `max_shown`.
    """
    problems = sort_caveats(select_caveats(caveats))
    shown: list[Caveat] = []
    for caveat in problems:
        is_essential = caveat.severity == "error" or not get_kind(caveat.kind).is_countable
        if is_essential or len(shown) < max_shown:
            shown.append(caveat)
    return shown, len(problems) - len(shown)


def write_caveats(root: Path, caveats: Iterable[Caveat]) -> None:
    """Write the caveats of an experiment's settings to its directory, or remove the file if there are none."""
    write_optional(root / FILE, tuple(caveats), default=())


def read_caveats(root: Path) -> tuple[Caveat, ...]:
    """Read the caveats of an experiment's settings, if any.

    Raises:
        UserError: If the file is corrupt or incompatible.
    """
    return read_optional(root / FILE, _parse_caveats, default=())


def _parse_caveats(stored: object) -> tuple[Caveat, ...]:
    return TypeAdapter(tuple[Caveat, ...]).validate_python(stored)
