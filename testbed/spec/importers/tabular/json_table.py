"""Conversion of JSON and JSON Lines to a table."""

import json
import re
from collections.abc import Iterable, Iterator, Mapping, Sequence
from dataclasses import replace
from itertools import zip_longest
from pathlib import Path
from typing import Any

from testbed.spec.importers.tabular.csv_table import Row, Table
from testbed.spec.importers.tabular.headings import Column
from testbed.spec.parsing.encoding import file_error
from testbed.spec.parsing.units import DURATION

_START = re.compile(r'\s*(?:\{\s*["}]|\[\s*[\[{\]]|\[\s*(?:[-\d.eE]+|true|false)\s*,)')
_SPACE = re.compile(r"[\s,]*")
_SPACING = re.compile(r"\b(?:gap|interval|period|step)\b")
_SESSION_KEYS = (("active", "inactive"), ("online", "offline"), ("available", "unavailable"))
"""Keys of the lists of times at which a machine's sessions start and end."""


def is_json(text: str) -> bool:
    """Return whether `text` starts like a JSON object or array."""
    return _START.match(text) is not None


def parse_documents(path: Path, text: str) -> tuple[list[Any], list[str]]:
    """Parse consecutive JSON documents. Return them, and a note if the last line of JSON Lines was cut off.

    Raises:
        SpecError: If the text is not valid JSON.
    """
    documents: list[Any] = []
    position, decoder = len(text) - len(text.lstrip()), json.JSONDecoder()
    while position < len(text):
        try:
            document, position = decoder.raw_decode(text, position)
        except json.JSONDecodeError as error:
            if documents and text[position - 1] == "\n" and re.fullmatch(r"\{.*[^}\s]\s*|\{\s*", text[position:]):
                return documents, [f"ignored the incomplete record on line {text.count(chr(10), 0, position) + 1}"]
            problem = f"invalid JSON: {error.msg[0].lower()}{error.msg[1:]}"
            raise file_error(path, error.lineno, f"{problem}; check that the file is complete.") from None
        except RecursionError, ValueError:
            raise file_error(path, None, "invalid JSON: too deeply nested, or a number is too long.") from None
        documents.append(document)
        position = space.end() if (space := _SPACE.match(text, position)) else position
    return documents, []


def convert_json(path: Path, documents: Sequence[Any]) -> Table:
    """Return the records of JSON documents as rows.

    The records are the documents themselves, the longest array, parallel arrays, or the entries of a mapping of
    mappings. Nested keys are joined with dots.
    """
    root = documents[0] if len(documents) == 1 else documents
    if sessions := _convert_sessions(path, root):
        return sessions
    if isinstance(root, dict) and (arrays := _find_parallel_arrays(root)):
        return build_table(path, [dict(zip(arrays, row, strict=True)) for row in zip(*arrays.values(), strict=True)])
    key, records = max(_find_records(root, ""), key=lambda found: len(found[1]), default=("", []))
    if not any(record or record == 0 for record in records):
        raise file_error(path, None, "found no measurements in the JSON; expected an array of objects.")
    notes = [f'JSON records under "{key}"' if key else "JSON records"]
    if isinstance(records[0], dict):
        if failed := [record for record in records if isinstance(record, dict) and record.keys() == {"error"}]:
            if len(failed) == len(records):
                raise file_error(path, None, "the JSON has only error messages; repeat the measurement.")
            notes.append(f'ignored the records that have only an "error": {len(failed):,}')
            records = [record for record in records if not isinstance(record, dict) or record.keys() != {"error"}]
        return build_table(path, [dict(_flatten(record, "")) for record in records], notes)
    if isinstance(root, dict) and not isinstance(records[0], list) and (spacing := _find_spacing(root)):
        name, seconds = spacing
        samples = [{"value": value, "time (s)": round(index * seconds, 9)} for index, value in enumerate(records)]
        return build_table(path, samples, [*notes, f'the records are {seconds:g} s apart, according to "{name}"'])
    lists = [record if isinstance(record, list) else [record] for record in records]
    width = max(map(len, lists))
    rows = (Row(0, (*map(_format_cell, cells), *[""] * (width - len(cells)))) for cells in lists)
    return Table(path, tuple(rows), ",", notes=tuple(notes), decimal_point=True)


def build_table(
    path: Path, records: Sequence[Mapping[str, Any]], notes: Iterable[str] = (), lines: Sequence[int] = ()
) -> Table:
    """Build a table with one column per key. `lines` gives the line number of each record, if known."""
    header = tuple(dict.fromkeys(key for record in records for key in record))
    rows = (
        Row(line, tuple(_format_cell(record.get(key)) for key in header))
        for line, record in zip(lines or [0] * len(records), records, strict=True)
    )
    return Table(path, (Row(0, header), *rows), ",", notes=tuple(notes), decimal_point=True)


def _convert_sessions(path: Path, root: Any) -> Table | None:
    """Convert lists such as "active" and "inactive", for one or more machines, to one row per change of state."""
    for keys in _SESSION_KEYS:
        if _has_sessions(root, keys):
            machines = {"": root}
        elif isinstance(root, list) and all(_has_sessions(item, keys) for item in root):
            machines = {str(item.get("id", index)): item for index, item in enumerate(root, 1)}
        elif isinstance(root, dict) and all(_has_sessions(item, keys) for item in root.values()):
            machines = root
        else:
            continue
        if not (times := [time for item in machines.values() for key in keys for time in item[key]]):
            continue
        origin, records = min(times) if min(times) > 1e9 else 0, []
        for name, item in machines.items():
            pairs = zip_longest(*(item[key] for key in keys))
            events = [(time, key) for pair in pairs for time, key in zip(pair, keys, strict=True) if time is not None]
            if not events or (min(events)[1] == keys[0] and min(events)[0] > origin):
                events.insert(0, (origin, keys[1]))
            records += [{"time": time, "state": state} | ({"host": name} if name else {}) for time, state in events]
        table = build_table(path, records, [f'JSON lists of "{keys[0]}" and "{keys[1]}" times; other keys are ignored'])
        return replace(table, time_unit="s")
    return None


def _has_sessions(item: Any, keys: Iterable[str]) -> bool:
    lists = [item.get(key) if isinstance(item, dict) else None for key in keys]
    return all(isinstance(times, list) and all(type(time) in (int, float) for time in times) for times in lists)


def _find_spacing(root: Mapping[str, Any]) -> tuple[str, float] | None:
    """Return the key and the seconds of the only entry such as "gap_seconds" or "interval_ms"."""
    found = [
        (key, float(DURATION.units[column.unit]) * value)
        for key, value in _flatten(root, "")
        if _SPACING.search((column := Column(0, key)).name) and column.unit in DURATION.units
        and type(value) in (int, float) and 0 < value < 1e15
    ]  # fmt: skip
    return found[0] if len(found) == 1 else None


def _find_parallel_arrays(root: Mapping[str, Any]) -> dict[str, list[Any]]:
    """Return the arrays of scalars in `root` if there are several of equal length and no other arrays."""
    arrays = {key: value for key, value in root.items() if isinstance(value, list)}
    is_flat = not any(isinstance(item, (dict, list)) for array in arrays.values() for item in array)
    return arrays if len(arrays) > 1 and is_flat and len(set(map(len, arrays.values()))) == 1 else {}


def _find_records(value: Any, key: str) -> Iterator[tuple[str, list[Any]]]:
    """Yield every collection that could be the rows of a table, with its dotted key."""
    if isinstance(value, list):
        yield key, value
    elif isinstance(value, dict):
        if len(value) > 1 and all(isinstance(item, dict) for item in value.values()):
            is_matrix = any(value.keys() & item.keys() for item in value.values())
            pairs = [(a, b, cell) for a, row in value.items() for b, cell in row.items()]
            if is_matrix and all(isinstance(cell, dict) for _, _, cell in pairs):
                yield key, [{"source": a, "target": b, **cell} for a, b, cell in pairs]
            else:
                yield key, [{key.rpartition(".")[2]: name, **item} for name, item in value.items()]
        for name, item in value.items():
            yield from _find_records(item, f"{key}.{name}".removeprefix("."))


def _flatten(value: Any, key: str) -> Iterator[tuple[str, Any]]:
    if isinstance(value, dict):
        for name, item in value.items():
            yield from _flatten(item, f"{key}.{name}" if key else name)
    else:
        yield key, value


def _format_cell(value: Any) -> str:
    if isinstance(value, (dict, list)):
        return "..."
    return "" if value is None else str(value).lower() if isinstance(value, bool) else str(value).strip()
