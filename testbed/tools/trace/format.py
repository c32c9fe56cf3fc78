"""Minimal writer for the Chrome Trace Event Format."""

import json
import math
from itertools import count
from typing import Any


def format_event(kind: str, name: str, pid: int, **fields: Any) -> str:
    """Serialise an event as JSON, dropping None, NaN and infinite values from `args`.

    `kind` is the event phase: X (slice), i (instant), C (counter) or M (metadata).
    """
    args = {key: value for key, value in fields.pop("args", {}).items() if _is_serialisable(value)}
    return json.dumps({"ph": kind, "name": name, "pid": pid, **fields, "args": args}, separators=(",", ":"))


def _is_serialisable(value: Any) -> bool:
    return value is not None and not (isinstance(value, float) and not math.isfinite(value))


class Tracks:
    """Allocator of process and thread IDs that collects the corresponding metadata events."""

    def __init__(self) -> None:
        self.metadata: list[str] = []
        self._ids = count(1)
        self._processes: dict[str, int] = {}

    def get_pid(self, name: str) -> int:
        """Return the ID of a process, creating it if necessary. Processes are displayed in creation order."""
        if name not in self._processes:
            pid = self._processes[name] = next(self._ids)
            self._add_metadata("process", name, pid)
        return self._processes[name]

    def add_thread(self, pid: int, name: str) -> int:
        """Add a thread to a process and return its ID."""
        tid = next(self._ids)
        self._add_metadata("thread", name, pid, tid=tid)
        return tid

    def _add_metadata(self, kind: str, name: str, pid: int, **thread: int) -> None:
        position = thread.get("tid", pid)
        self.metadata.append(format_event("M", f"{kind}_name", pid, **thread, args={"name": name}))
        self.metadata.append(format_event("M", f"{kind}_sort_index", pid, **thread, args={"sort_index": position}))
