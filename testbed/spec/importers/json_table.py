"""Conversion of JSON and JSON Lines to a table."""

from __future__ import annotations

import json
import re
from collections.abc import Iterable, Iterator, Mapping, Sequence
from pathlib import Path
from typing import Any

from testbed.spec.parsing.csv_table import Row, Table
from testbed.spec.parsing.encoding import file_error

_START = re.compile(r'\s*(?:\{\s*["}]|\[\s*[\[{\]]|\[\s*[-\d.eE]+\s*,)')
_SPACE = re.compile(r"[\s,]*")


def is_json(text: str) -> bool:
    """Return whether `text` starts like a JSON object or array."""
    return _START.match(text) is not None


def parse_documents(path: Path, text: str) -> list[Any]:
    """Parse consecutive JSON documents.

    Raises:
        SpecError: If the text is not valid JSON.
    """
    documents, position, decoder = [], len(text) - len(text.lstrip()), json.JSONDecoder()
    while position < len(text):
        try:
            document, position = decoder.raw_decode(text, position)
        except json.JSONDecodeError as error:
            problem = f"invalid JSON: {error.msg[0].lower()}{error.msg[1:]}"
            raise file_error(path, error.lineno, f"{problem}; check that the file is complete.") from None
        except (RecursionError, ValueError):
            raise file_error(path, None, "invalid JSON: too deeply nested, or a number is too long.") from None
        documents.append(document)
        position = space.end() if (space := _SPACE.match(text, position)) else position
    return documents


def convert_json(path: Path, documents: Sequence[Any]) -> Table:
    """Return the records of JSON documents as rows.

    The records are the documents themselves, the longest array, parallel arrays, or the entries of a mapping of
    mappings. Nested keys are joined with dots.
    """
    root = documents[0] if len(documents) == 1 else documents
    if isinstance(root, dict) and (arrays := _find_parallel_arrays(root)):
        return build_table(path, [dict(zip(arrays, row, strict=True)) for row in zip(*arrays.values(), strict=True)])
    key, records = max(_find_records(root, ""), key=lambda found: len(found[1]), default=("", []))
    if not any(record or record == 0 for record in records):
        raise file_error(path, None, "found no measurements in the JSON; expected an array of objects.")
    notes = [f'JSON records under "{key}"' if key else "JSON records"]
    if isinstance(records[0], dict):
        return build_table(path, [dict(_flatten(record, "")) for record in records], notes)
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
