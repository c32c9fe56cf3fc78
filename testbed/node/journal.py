"""Per-node JSON Lines logs of spans and messages.

Rows are appended in batches to amortise the cost of a write. Flushed rows remain readable if the run crashes.
"""

from __future__ import annotations

import json
from pathlib import Path
from typing import Any

MAX_BUFFERED_ROWS = 2000


class Journal:
    """Buffered writer that stores each table in `<directory>/<node>-<table>.jsonl`."""

    def __init__(self, directory: Path, node: str) -> None:
        self._directory, self._node = directory, node
        self._lines: dict[str, list[str]] = {}

    def write(self, table: str, **row: Any) -> None:
        """Add a row to a table."""
        lines = self._lines.setdefault(table, [])
        lines.append(json.dumps(row, separators=(",", ":")))
        if len(lines) >= MAX_BUFFERED_ROWS:
            self._flush(table, lines)

    def close(self) -> None:
        """Flush all buffered rows."""
        for table, lines in self._lines.items():
            self._flush(table, lines)

    def _flush(self, table: str, lines: list[str]) -> None:
        with (self._directory / f"{self._node}-{table}.jsonl").open("a") as file:
            file.write("\n".join([*lines, ""]))
        lines.clear()
