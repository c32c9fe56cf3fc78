"""Error messages about a user's file: one line per fault, with its place, what is wrong and what to write instead.

Validators raise the ValidationErrors made here, and `faults_of` turns them into lines. Nothing here depends on what an
experiment is.
"""

from __future__ import annotations

import difflib
import re
from collections.abc import Callable, Iterable, Mapping
from dataclasses import dataclass
from typing import Any, TypeAlias

from pydantic import ValidationError
from pydantic_core import ErrorDetails, InitErrorDetails, PydanticCustomError

from testbed.errors import UserError

Place: TypeAlias = tuple[str | int, ...]
"""The path from a document's root to a value: keys and list positions."""


MOST_KNOWN = 60
"""known words that a message lists."""
LONG = 20
"""known words; with more, a message that has a suggestion leaves them out."""
SYNONYMS = {
    "bandwidth": "rate", "throughput": "rate", "latency": "delay", "packet_loss": "loss",
    "learning_rate": "lr", "duration": "time",
}  # fmt: skip
"""Usual names of what a key has another name for."""


@dataclass(frozen=True)
class Fault:
    """One fault in a file."""

    file: str
    line: int | None
    """From 1; None if no line is at fault, as for a missing file."""
    place: Place
    message: str

    def __str__(self) -> str:
        where = _on_a_line(self.file) + ("" if self.line is None else f":{self.line}")
        return ": ".join(part for part in (where, dotted(self.place), self.message) if part)


class SpecError(UserError):
    """A file cannot be used. `faults` lists everything that is wrong with it, in file order."""

    def __init__(self, faults: Iterable[Fault]) -> None:
        self.faults = tuple(faults)
        super().__init__("\n".join(str(fault) for fault in self.faults))


def refuse_if_any(faults: Iterable[Fault], file: str) -> None:
    """Raise SpecError if there are faults, sorted by line; those of `file` come before those of files it names."""
    ordered = sorted(dict.fromkeys(faults), key=lambda fault: (fault.file != file, fault.file, fault.line or 0))
    if ordered:
        raise SpecError(ordered)


def dotted(place: Place) -> str:
    """The place in dotted notation: `network.links[0].rate`, `algorithms[0]["./mine.py"].beta`."""
    return "".join(map(_step, place)).removeprefix(".")


def _step(part: str | int) -> str:
    if isinstance(part, int):
        return f"[{part}]"
    part = _on_a_line(part)
    return f'["{part}"]' if "." in part or "/" in part else f".{part}"


def _on_a_line(text: str) -> str:
    """The text with line breaks and control characters as in source code, so that a message stays one line."""
    return "".join(char if char.isprintable() else repr(char)[1:-1] for char in text)


def shown(value: Any) -> str:
    """The value as a file has it, shortened for a message."""
    if isinstance(value, str):
        return f'"{_on_a_line(value)}"' if len(value) <= 60 else f'"{_on_a_line(value[:60])}..."'
    if isinstance(value, bool):
        return str(value).lower()
    if isinstance(value, (Mapping, list, tuple)):
        return ("a " if value else "an empty ") + ("mapping" if isinstance(value, Mapping) else "list")
    if isinstance(value, int) and abs(value) >= 10**60:
        return "a number of more than 60 digits"
    return "an empty value" if value is None else str(value)


def nearest(word: str, known: Iterable[str]) -> str | None:
    """The known word that is most similar, or None if none is."""
    words = list(known)
    for candidate in words:
        if candidate.casefold() == word.casefold():
            return candidate
    if (same := SYNONYMS.get(word.casefold())) in words:
        return same
    close = difflib.get_close_matches(word, words, n=1, cutoff=0.6)
    return close[0] if close else None


def unknown(word: str, what: str, known: Iterable[str]) -> str:
    """The message for an unknown word, with the known ones and a suggestion."""
    words = sorted(known)
    meant = nearest(word, words)
    if meant and len(words) > LONG:
        return f'{shown(word)} is not {what}; did you mean "{meant}"?'
    guess = f'; did you mean "{meant}"?' if meant else "."
    more = f" and {len(words) - MOST_KNOWN} more" if len(words) > MOST_KNOWN else ""
    return f"{shown(word)} is not {what}{guess} Known: {', '.join(words[:MOST_KNOWN]) or 'none'}{more}."


def refusal(message: str, *place: str | int) -> ValidationError:
    """A ValidationError with one fault, at `place` below the value being validated; raise it from a validator."""
    return refusals([(place, message)])


def refusals(findings: Iterable[tuple[Place, str]]) -> ValidationError:
    """A ValidationError with several faults."""
    return ValidationError.from_exception_data("faults", [finding(place, what) for place, what in findings])


def from_other_file(error: SpecError) -> ValidationError:
    """A ValidationError with the faults of another file, which the value names; they keep their own file and lines."""
    return ValidationError.from_exception_data("faults", [finding((), str(error), error.faults)])


def prefixed(error: ValidationError, *place: str | int) -> ValidationError:
    """The same faults with `place` put before theirs."""
    details = error.errors(include_url=False)
    return ValidationError.from_exception_data("faults", [reworded(e, place) for e in details])


def reworded(error: ErrorDetails, above: Place = ()) -> InitErrorDetails:
    """A pydantic error with this project's message, and `above` put before its place."""
    return finding(above + tuple(error["loc"]), describe(error), error.get("ctx", {}).get("faults", ()))


def finding(place: Place, message: str, faults: tuple[Fault, ...] = ()) -> InitErrorDetails:
    """One fault as a pydantic error; `faults` are those of another file, ready to print."""
    # pydantic formats the template, so a message that may contain braces is passed as a value.
    kind = PydanticCustomError("fault", "{message}", {"message": message, "faults": faults})
    return InitErrorDetails(type=kind, loc=place, input=None)


def faults_of(error: ValidationError, file: str, line_of: Callable[[Place], int]) -> list[Fault]:
    """The faults in a ValidationError, with their lines in `file`."""
    faults: list[Fault] = []
    for details in error.errors(include_url=False):
        of_other_file = details.get("ctx", {}).get("faults", ())
        place = tuple(details["loc"])
        faults += of_other_file or [Fault(file, line_of(place), place, describe(details))]
    return faults


_WITH_UNIT = re.compile(r"([-+]?\d+(?:\.\d+)?) ?(%|[A-Za-z]+)")
_MESSAGES: dict[str, str] = {
    "missing": "is missing.",
    "int_type": "{input} is not a whole number.",
    "int_parsing": "{input} is not a whole number.",
    "int_from_float": "{input} is not a whole number.",
    "float_type": "{input} is not a number.",
    "float_parsing": "{input} is not a number.",
    "finite_number": "{input} is not a finite number.",
    "bool_type": "{input} is not a boolean; write true or false.",
    "tuple_type": "{input} is not a list; write it like [first, second].",
    "list_type": "{input} is not a list; write it like [first, second].",
    "dict_type": "{input} is not a mapping; write it like {{name: value}}.",
    "greater_than": "{input} must be more than {gt}.",
    "greater_than_equal": "{input} must be {ge} or more.",
    "less_than": "{input} must be less than {lt}.",
    "less_than_equal": "{input} must be {le} or less.",
    "multiple_of": "{input} must be a multiple of {multiple_of}.",
    "too_short": "has too few values: {actual_length}; write {min_length} or more.",
    "too_long": "has too many values: {actual_length}; write {max_length} or fewer.",
}


def describe(error: ErrorDetails) -> str:
    """The project's own message for a pydantic error."""
    kind, value, context = error["type"], error["input"], error.get("ctx", {})
    if kind == "fault":
        return str(context["message"])
    if kind == "value_error":
        return str(context["error"])
    if kind == "string_type":
        remedy = f'write it in quotes: "{shown(value)}"' if isinstance(value, (bool, int, float)) else "write one word"
        return f"{shown(value)} is not text; {remedy}."
    if kind in ("int_type", "float_type", "bool_type") and isinstance(value, str) and _is_scalar(value):
        return f"{shown(value)} is text; write it without quotes: {value}."
    if kind in ("float_type", "float_parsing") and (with_unit := _WITH_UNIT.fullmatch(str(value))):
        number, unit = with_unit.groups()
        remedy = f"write {float(number) / 100:g}" if unit == "%" else "this value has no unit"
        return f"{shown(value)} is not a number; {remedy}."
    if kind in ("literal_error", "enum"):
        known = str(context["expected"]).replace("'", "").replace(" or ", ", ").split(", ")
        if isinstance(value, str):
            return unknown(value, "a valid value", known)
        return f"{shown(value)} is not a valid value. Known: {', '.join(sorted(known))}."
    if kind in _MESSAGES:
        limits = {name: f"{v:g}" if isinstance(v, float) else v for name, v in context.items()}
        return _MESSAGES[kind].format(input=shown(value), **limits)
    return f"{shown(value)}: {error['msg']}."


def _is_scalar(text: str) -> bool:
    return text in ("true", "false") or text.replace(".", "", 1).lstrip("+-").isdigit()
