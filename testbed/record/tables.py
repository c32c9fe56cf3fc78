"""Schemas of the result tables, and their conversion from JSONL to Parquet.

During a run, each node appends rows to `records/<node>-<table>.jsonl` in the run directory. `jsonl_to_parquet` then
merges the parts of each table. The output is byte-identical regardless of which node wrote a row, and in what order.

Times are virtual seconds since training started. Sizes are payload bytes, except in `links`, which counts wire bytes.
Arrow is imported lazily.
"""

import json
from collections.abc import Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass
from itertools import islice
from pathlib import Path
from typing import Any

lazy import pyarrow as pa

from testbed.system.atomic_write import replace_atomically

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
        "test_samples": "float64",
    },
    "by_worker": {"time": "float64", "node": "string", "worker": "string", "loss": "float64", "accuracy": "float64"},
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
    "connections": {"node": "string", "peer": "string", "bytes": "int64", "again": "int64", "segments": "int64"},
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
    "classes": {"node": "string", "label": "int64", "samples": "int64"},
    "notes": {"time": "float64", "node": "string", "name": "string", "peer": "string", "value": "float64"},
}
"""Columns of every table, in file order, and their Arrow types."""

METRIC_TABLES = ("metrics", "by_worker")
"""Tables with an additional float column for each entry of `workload.metrics`."""

EXIT_CODE = "exit code"
"""Name of the `notes` row that records a program's exit code and time."""

REQUEST_TAG, BUSY_TAG = "\0ask", "\0busy"
"""Tags of a request for a pairwise exchange, and of its rejection by a locked partner."""
RING_TAGS = ("\0scatter", "\0gather")
"""In `messages`, the tag suffixes of ring collectives. The pieces of a shard share their tag and version."""

MEAN = "(mean)"
"""In `metrics`, the node name for the mean of all workers' replicas. No host can have this name."""

SORT_KEYS: dict[str, tuple[str, ...]] = {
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
"""Sort keys for each table. The remaining columns break ties."""

COLUMN_DEFAULTS: dict[tuple[str, str], Any] = {
    ("links", "queue"): None,
    ("links", "utilisation"): None,
    ("spans", "peer"): "", ("spans", "bytes"): 0, ("metrics", "worst"): None, ("metrics", "distance"): None,
    ("metrics", "test_samples"): None,
}  # fmt: skip
"""Default values for optional columns."""

BATCH_SIZE = 100_000
"""Number of rows converted to Arrow at a time, which bounds memory use."""


@dataclass(frozen=True)
class ConversionStats:
    """Outcome of `jsonl_to_parquet`."""

    num_rows: int
    """Number of rows in the Parquet file."""
    num_dropped: int
    """Number of truncated final lines left by a killed run, at most one per part."""


def get_schema(table: str, metrics: Sequence[str] = ()) -> Any:
    """Return the `pyarrow.Schema` of a table. Only floats are nullable, e.g. `arrived` of an undelivered message."""
    columns = _get_columns(table, metrics).items()
    return pa.schema([pa.field(name, pa.type_for_alias(dtype), nullable=dtype == "float64") for name, dtype in columns])


def _get_columns(table: str, metrics: Sequence[str]) -> dict[str, str]:
    return TABLES[table] | {name: "float64" for name in metrics if table in METRIC_TABLES and name not in TABLES[table]}


def find_parts(run_dir: Path, table: str) -> list[Path]:
    """Return the JSONL parts of a table in a run directory, sorted by name."""
    return sorted((run_dir / "records").glob(f"*-{table}.jsonl"))


def jsonl_to_parquet(run_dir: Path, table: str) -> ConversionStats:
    """Merge the parts of a table into `<table>.parquet`, without deleting them.

    Truncated final lines are dropped and counted. If there are no parts, an existing Parquet file is kept; otherwise an
    empty table is written.

    Raises:
        ValueError: If any other line is not a valid row.
    """
    sources = find_parts(run_dir, table)
    target = run_dir / f"{table}.parquet"
    if not sources and target.exists():
        import pyarrow.parquet as pq

        return ConversionStats(num_rows=pq.read_metadata(target).num_rows, num_dropped=0)
    truncated_parts: list[Path] = []
    num_rows = write_rows(target, table, _read_parts(sources, truncated_parts))
    return ConversionStats(num_rows=num_rows, num_dropped=len(truncated_parts))


def write_rows(path: Path, table: str, rows: Iterable[Mapping[str, Any]], metrics: Sequence[str] = ()) -> int:
    """Sort rows, write them atomically to a Parquet file and return the row count.

    `metrics` names the additional columns of `METRIC_TABLES`.

    Raises:
        ValueError: If a row does not match the table's schema.
    """
    return _write_batches(path, table, [_to_arrow(table, batch, metrics) for batch in _split_batches(rows)], metrics)


def write_columns(path: Path, table: str, columns: Mapping[str, Sequence[Any]]) -> int:
    """Like `write_rows`, for equally long columns of valid values. Optional columns may be omitted."""
    length = len(next(iter(columns.values())))
    omitted = {name: [COLUMN_DEFAULTS[table, name]] * length for name in TABLES[table] if name not in columns}
    return _write_batches(path, table, pa.table({**columns, **omitted}, get_schema(table)).to_batches(), ())


def _write_batches(path: Path, table: str, batches: list[Any], metrics: Sequence[str]) -> int:
    import pyarrow.parquet as pq

    merged = pa.Table.from_batches(batches, get_schema(table, metrics)).combine_chunks()
    order = [*SORT_KEYS[table], *(name for name in TABLES[table] if name not in SORT_KEYS[table])]
    merged = merged.sort_by([(name, "ascending") for name in order])
    with replace_atomically(path) as temp_path:
        # All options are fixed and no timestamp is stored, so that equal rows give equal bytes.
        pq.write_table(merged, temp_path, version="2.6", compression="zstd", row_group_size=1 << 20)
    return int(merged.num_rows)


def read_rows(path: Path) -> list[dict[str, Any]]:
    """Read the rows of a Parquet file written by `write_rows`."""
    import pyarrow.parquet as pq

    return list(pq.read_table(path).to_pylist())


def _read_parts(sources: Iterable[Path], truncated_parts: list[Path]) -> Iterator[dict[str, Any]]:
    """Yield every row of the parts; a part with an incomplete last line is added to `dropped`."""
    for part in sources:
        lines = part.read_bytes().split(b"\n")
        # Complete lines end in a newline, so the last element is either empty or truncated. It is safe to keep if it
        # parses, because a truncated JSON object is never valid JSON.
        for lineno, line in enumerate(lines, start=1):
            if not line.strip():
                continue
            try:
                row = json.loads(line)
            except ValueError as error:
                if lineno == len(lines):
                    truncated_parts.append(part)
                    continue
                raise ValueError(f"{part}, line {lineno}: invalid JSON: {error}") from None
            if not isinstance(row, dict):
                raise ValueError(f"{part}, line {lineno}: expected a JSON object, got {line[:60]!r}")
            yield row


def _split_batches(rows: Iterable[Mapping[str, Any]]) -> Iterator[list[Mapping[str, Any]]]:
    iterator = iter(rows)
    while batch := list(islice(iterator, BATCH_SIZE)):
        yield batch


def _to_arrow(table: str, rows: list[Mapping[str, Any]], metrics: Sequence[str]) -> Any:
    """Convert rows to an Arrow batch, checking the table's columns and types."""
    names, schema = _get_columns(table, metrics), get_schema(table, metrics)
    required = {name for name in TABLES[table] if (table, name) not in COLUMN_DEFAULTS}
    for row in rows:
        if not required <= row.keys() <= names.keys():
            missing, unknown = sorted(required - row.keys()), sorted(row.keys() - names.keys())
            raise ValueError(f"invalid {table} row: missing columns {missing}, unknown columns {unknown}: {dict(row)}")
    arrays = []
    for field in schema:
        values = [row.get(field.name, COLUMN_DEFAULTS.get((table, field.name))) for row in rows]
        try:
            array = pa.array(values, field.type)
        except (pa.ArrowInvalid, pa.ArrowTypeError) as error:
            raise ValueError(f"{table}.{field.name} must be {field.type}: {error}") from None
        if array.null_count and not field.nullable:
            row = dict(rows[array.is_null().index(True).as_py()])
            raise ValueError(f"{table}.{field.name} must not be null: {row}")
        arrays.append(array)
    return pa.RecordBatch.from_arrays(arrays, schema=schema)
