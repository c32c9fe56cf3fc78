"""The tables of a run: their columns, and the conversion from JSONL to Parquet.

During a run, every node appends one JSON object a line to `records/<node>-<table>.jsonl` below
the run's folder. Afterwards `jsonl_to_parquet` merges a table's parts into one file. The same rows
give the same bytes, whichever nodes wrote them and in whatever order.

Times are virtual seconds since training began; sizes are payload bytes (links: bytes on the wire).
Importing this module is cheap: Arrow is loaded when a table is written or read.
"""

from __future__ import annotations

import json
from collections.abc import Iterable, Iterator, Mapping
from dataclasses import dataclass
from pathlib import Path
from typing import Any

from testbed.atomic_write import replacing

TABLES: dict[str, dict[str, str]] = {
    "metrics": {
        "time": "float64",
        "node": "string",
        "version": "int64",
        "samples": "int64",
        "loss": "float64",
        "accuracy": "float64",
        "worst": "float64",
        "distance": "float64",
    },
    "by_worker": {
        "time": "float64",
        "node": "string",
        "worker": "string",
        "loss": "float64",
        "accuracy": "float64",
    },
    "spans": {
        "node": "string",
        "phase": "string",
        "peer": "string",
        "start": "float64",
        "end": "float64",
        "bytes": "int64",
    },
    "messages": {
        "source": "string",
        "target": "string",
        "tag": "string",
        "version": "int64",
        "bytes": "int64",
        "sent": "float64",
        "arrived": "float64",
    },
    "links": {
        "time": "float64",
        "port": "string",
        "bytes": "int64",
        "packets": "int64",
        "drops": "int64",
        "queue": "float64",
        "utilisation": "float64",
    },
    "connections": {
        "node": "string",
        "peer": "string",
        "bytes": "int64",
        "again": "int64",
        "segments": "int64",
    },
    "changes": {
        "time": "float64",
        "port": "string",
        "rate": "float64",
        "delay": "float64",
        "queue": "int64",
        "loss": "float64",
        "jitter": "float64",
        "discipline": "string",
    },
    "classes": {
        "node": "string",
        "label": "int64",
        "samples": "int64",
    },
    "notes": {
        "time": "float64",
        "node": "string",
        "name": "string",
        "peer": "string",
        "value": "float64",
    },
}
"""Columns of every table, in file order, and their Arrow types."""

EXIT_CODE = "exit code"
"""In `notes`, the name of how and when a program of the user's own ended."""

MEAN = "(mean)"
"""In `metrics`, the node name for the mean of all workers' replicas. No host can have this name."""

SORT: dict[str, tuple[str, ...]] = {
    "metrics": ("time", "node", "version"),
    "by_worker": ("time", "node", "worker"),
    "spans": ("start", "node", "end"),
    "messages": ("sent", "source", "target", "tag", "version"),
    "links": ("time", "port"),
    "connections": ("node", "peer"),
    "changes": ("time", "port"),
    "classes": ("node", "label"),
    "notes": ("time", "node", "name", "peer"),
}
"""Sort keys. The remaining columns follow, so that the order is total."""

ABSENT: dict[tuple[str, str], Any] = {
    ("links", "queue"): None,
    ("links", "utilisation"): None,
    ("spans", "peer"): "", ("spans", "bytes"): 0, ("metrics", "worst"): None, ("metrics", "distance"): None,
}  # fmt: skip
"""Default values of the columns that a row may leave out."""

BATCH = 100_000
"""rows converted to Arrow at once; bounds the memory that Python objects take."""


@dataclass(frozen=True)
class Converted:
    """Outcome of `jsonl_to_parquet`."""

    rows: int
    """rows in the Parquet file."""
    dropped: int
    """incomplete last lines left by a killed run, at most one for each part."""


def schema(table: str) -> Any:
    """The `pyarrow.Schema` of `table`; KeyError if there is no such table.

    Only floats may be null (a message that never arrived has no `arrived`).
    """
    import pyarrow as pa

    return pa.schema(
        [pa.field(name, pa.type_for_alias(kind), nullable=kind == "float64") for name, kind in TABLES[table].items()]
    )


def parts(folder: Path, table: str) -> list[Path]:
    """The JSONL parts of `table` in the run folder `folder`, sorted by name."""
    return sorted((folder / "records").glob(f"*-{table}.jsonl"))


def jsonl_to_parquet(folder: Path, table: str) -> Converted:
    """Merge the parts of `table` in run folder `folder` into `<table>.parquet`.

    An incomplete last line, as left by a killed run, is dropped and counted. Any other line that is
    not a row of the table raises ValueError with file and line. A table without parts becomes empty,
    unless its Parquet file exists already, which is then kept. The parts are not deleted.
    """
    sources = parts(folder, table)
    target = folder / f"{table}.parquet"
    if not sources and target.exists():
        import pyarrow.parquet as pq

        return Converted(rows=pq.read_metadata(target).num_rows, dropped=0)
    dropped: list[Path] = []
    rows = write_rows(target, table, _rows_of_parts(sources, dropped))
    return Converted(rows=rows, dropped=len(dropped))


def write_rows(path: Path, table: str, rows: Iterable[Mapping[str, Any]]) -> int:
    """Write `rows` of `table` to the Parquet file `path`, sorted; returns their number.

    The file is written atomically. ValueError if a row has other columns or types.
    """
    import pyarrow as pa
    import pyarrow.parquet as pq

    batches = [_arrow(table, batch) for batch in _batches(rows)]
    whole = pa.Table.from_batches(batches, schema(table)).combine_chunks()
    order = [*SORT[table], *(name for name in TABLES[table] if name not in SORT[table])]
    whole = whole.sort_by([(name, "ascending") for name in order])
    with replacing(path) as unfinished:
        # All options are fixed and no timestamp is stored, so that equal rows give equal bytes.
        pq.write_table(whole, unfinished, version="2.6", compression="zstd", row_group_size=1 << 20)
    return int(whole.num_rows)


def read_rows(path: Path) -> list[dict[str, Any]]:
    """Read the rows of a Parquet file written by `write_rows`."""
    import pyarrow.parquet as pq

    rows: list[dict[str, Any]] = pq.read_table(path).to_pylist()
    return rows


def _rows_of_parts(sources: Iterable[Path], dropped: list[Path]) -> Iterator[dict[str, Any]]:
    """Yield every row of the parts; a part with an incomplete last line is added to `dropped`."""
    for part in sources:
        lines = part.read_bytes().split(b"\n")
        # A complete line ends in a newline, so the last piece is empty or was cut off. It still counts
        # as a row if it parses: no proper prefix of a JSON object is a JSON object itself.
        for number, line in enumerate(lines, start=1):
            if not line.strip():
                continue
            try:
                row = json.loads(line)
            except ValueError as error:
                if number == len(lines):
                    dropped.append(part)
                    continue
                raise ValueError(f"{part}, line {number}: not JSON: {error}") from None
            if not isinstance(row, dict):
                raise ValueError(f"{part}, line {number}: a row must be a JSON object, not {line[:60]!r}")
            yield row


def _batches(rows: Iterable[Mapping[str, Any]]) -> Iterator[list[Mapping[str, Any]]]:
    batch: list[Mapping[str, Any]] = []
    for row in rows:
        batch.append(row)
        if len(batch) == BATCH:
            yield batch
            batch = []
    if batch:
        yield batch


def _arrow(table: str, rows: list[Mapping[str, Any]]) -> Any:
    """Convert rows to an Arrow batch, checking the table's columns and types."""
    import pyarrow as pa

    names = TABLES[table]
    needed = {name for name in names if (table, name) not in ABSENT}
    for row in rows:
        if not needed <= row.keys() <= names.keys():
            missing, unknown = sorted(needed - row.keys()), sorted(row.keys() - names.keys())
            raise ValueError(f"a row of {table} lacks columns {missing} and has unknown columns {unknown}: {dict(row)}")
    arrays = []
    for field in schema(table):
        values = [row.get(field.name, ABSENT.get((table, field.name))) for row in rows]
        try:
            array = pa.array(values, field.type)
        except (pa.ArrowInvalid, pa.ArrowTypeError) as error:
            raise ValueError(f"{table}.{field.name} must be {field.type}: {error}") from None
        if array.null_count and not field.nullable:
            row = dict(rows[array.is_null().index(True).as_py()])
            raise ValueError(f"{table}.{field.name} may not be null: {row}")
        arrays.append(array)
    return pa.RecordBatch.from_arrays(arrays, schema=schema(table))
