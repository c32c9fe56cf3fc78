"""Per-node JSON Lines logs of spans and messages.

Rows are encoded and appended in batches, which is cheaper. Flushed rows remain readable if the run crashes.
"""

import json
from pathlib import Path
from typing import Any

MAX_BUFFERED_ROWS = 500
_encode_json = json.JSONEncoder(separators=(",", ":")).encode


class Journal:
    """Buffered writer that stores each table in `<directory>/<node>-<table>.jsonl`."""

    def __init__(self, directory: Path, node: str) -> None:
        self._directory, self._node = directory, node
        self._rows: dict[str, list[dict[str, Any]]] = {}

    def write(self, table: str, **row: Any) -> None:
        """Add a row to a table. The values must not be modified afterwards."""
        rows = self._rows.setdefault(table, [])
        rows.append(row)
        if len(rows) >= MAX_BUFFERED_ROWS:
            self._flush(table, rows)

    def close(self) -> None:
        """Flush all buffered rows."""
        for table, rows in self._rows.items():
            self._flush(table, rows)

    def _flush(self, table: str, rows: list[dict[str, Any]]) -> None:
        data = memoryview("\n".join([*map(_encode_json, rows), ""]).encode())
        rows.clear()
        # A buffered `open` would make more system calls, which are expensive in a guest.
        with (self._directory / f"{self._node}-{table}.jsonl").open("ab", buffering=0) as file:
            while data:
                data = data[file.write(data) :]
