"""Tests for the conversion of JSONL records to Parquet."""

import json
from pathlib import Path
from typing import Any

import pyarrow.parquet as pq
import pytest

from testbed.record.tables import TABLES, ConversionStats, get_schema, jsonl_to_parquet, write_rows


def make_row(time: float, node: str = "ps", **overrides: Any) -> dict[str, Any]:
    return {
        "time": time, "node": node, "version": 1, "samples": 32, "loss": 0.5, "accuracy": 0.25, **overrides
    }  # fmt: skip


def write_part(folder: Path, part: str, *rows: dict[str, Any], tail: str = "") -> None:
    (folder / "records").mkdir(exist_ok=True)
    text = "".join(json.dumps(row) + "\n" for row in rows)
    (folder / "records" / part).write_text(text + tail)


def read(folder: Path, table: str) -> list[dict[str, Any]]:
    rows: list[dict[str, Any]] = pq.read_table(folder / f"{table}.parquet").to_pylist()
    return rows


def test_sorts_rows_by_time_and_node(tmp_path: Path) -> None:
    write_part(tmp_path, "w1-metrics.jsonl", make_row(2.0, "w1"), make_row(1.0, "w1"))
    write_part(tmp_path, "w0-metrics.jsonl", make_row(2.0, "w0"))
    write_part(tmp_path, "w-x-spans.jsonl", {"node": "w-x", "phase": "compute", "start": 1.0, "end": 2.0})
    assert jsonl_to_parquet(tmp_path, "metrics") == ConversionStats(num_rows=3, num_dropped=0)
    assert [(row["time"], row["node"]) for row in read(tmp_path, "metrics")] == [
        (1.0, "w1"),
        (2.0, "w0"),
        (2.0, "w1"),
    ]


def test_span_peer_and_bytes_are_optional(tmp_path: Path) -> None:
    write_part(tmp_path, "w0-spans.jsonl", {"node": "w0", "phase": "compute", "start": 1.0, "end": 2.0})
    jsonl_to_parquet(tmp_path, "spans")
    assert read(tmp_path, "spans")[0] == {
        "node": "w0", "phase": "compute", "peer": "", "start": 1.0, "end": 2.0, "bytes": 0
    }  # fmt: skip


@pytest.mark.parametrize("tail", ['{"time": 3.0, "no', '{"time": 3.0, "node": "\udce4'])
def test_drops_and_counts_truncated_last_line(tmp_path: Path, tail: str) -> None:
    write_part(tmp_path, "w0-metrics.jsonl", make_row(1.0))
    write_part(tmp_path, "w1-metrics.jsonl", make_row(2.0))
    with (tmp_path / "records/w1-metrics.jsonl").open("ab") as part:
        part.write(tail.encode(errors="surrogateescape"))
    assert jsonl_to_parquet(tmp_path, "metrics") == ConversionStats(num_rows=2, num_dropped=1)


def test_accepts_last_line_without_newline(tmp_path: Path) -> None:
    write_part(tmp_path, "w0-metrics.jsonl", make_row(1.0), tail=json.dumps(make_row(2.0)))
    assert jsonl_to_parquet(tmp_path, "metrics") == ConversionStats(num_rows=2, num_dropped=0)


def test_invalid_line_reports_location(tmp_path: Path) -> None:
    write_part(tmp_path, "w0-metrics.jsonl", tail='{"time"\n' + json.dumps(make_row(2.0)) + "\n")
    with pytest.raises(ValueError, match=r"w0-metrics.jsonl, line 1: invalid JSON"):
        jsonl_to_parquet(tmp_path, "metrics")
    assert not (tmp_path / "metrics.parquet").exists()


def test_output_is_independent_of_row_order(tmp_path: Path) -> None:
    rows = [make_row(float(i % 5), f"w{i}", loss=float("nan") if i == 3 else 0.5) for i in range(20)]
    first, second = tmp_path / "one", tmp_path / "two"
    for folder in (first, second):
        folder.mkdir()
    write_part(first, "a-metrics.jsonl", *rows)
    write_part(second, "a-metrics.jsonl", *reversed(rows[:7]))
    write_part(second, "b-metrics.jsonl", *rows[7:])
    for folder in (first, second):
        jsonl_to_parquet(folder, "metrics")
    assert (first / "metrics.parquet").read_bytes() == (second / "metrics.parquet").read_bytes()


def test_arrival_time_is_nullable(tmp_path: Path) -> None:
    row = {"source": "a", "target": "b", "tag": "g", "version": 1, "bytes": 9, "sent": 1.0, "arrived": None}
    assert write_rows(tmp_path / "messages.parquet", "messages", [row]) == 1
    assert read(tmp_path, "messages") == [row]


@pytest.mark.parametrize(
    ("row", "pattern"),
    [
        (make_row(1.0, color=3), "unknown.*color"),
        ({"time": 1.0}, "missing.*accuracy"),
        (make_row(1.0, version=None), "metrics.version must not be null"),
        (make_row(1.0, version="one"), "metrics.version must be int64"),
    ],
)
def test_rejects_rows_that_violate_schema(tmp_path: Path, row: dict[str, Any], pattern: str) -> None:
    with pytest.raises(ValueError, match=pattern):
        write_rows(tmp_path / "metrics.parquet", "metrics", [row])
    assert list(tmp_path.iterdir()) == []


def test_no_parts_writes_empty_table_or_keeps_existing(tmp_path: Path) -> None:
    assert jsonl_to_parquet(tmp_path, "links") == ConversionStats(num_rows=0, num_dropped=0)
    assert pq.read_schema(tmp_path / "links.parquet").equals(get_schema("links"))
    write_rows(tmp_path / "metrics.parquet", "metrics", [make_row(1.0)])
    assert jsonl_to_parquet(tmp_path, "metrics") == ConversionStats(num_rows=1, num_dropped=0)


@pytest.mark.parametrize("table", TABLES)
def test_schema_matches_columns(table: str) -> None:
    assert get_schema(table).names == list(TABLES[table])
