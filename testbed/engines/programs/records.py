"""Recording of the output, metrics and exit codes of user programs.

A line such as `metric: {"accuracy": 0.81, "loss": 0.6}` that contains the target metric adds a point to the learning
curve, at the virtual time of the write. Other values, such as `"throughput": 12.5`, go to the `notes` table.
"""

from __future__ import annotations

import json
from typing import Any

from testbed.engines.programs.launch_env import METRIC
from testbed.engines.programs.supervisor import Line, Outcome
from testbed.record.run_dir import RunFolder
from testbed.record.tables import EXIT_CODE, TABLES, jsonl_to_parquet, write_rows
from testbed.spec.metric import METRICS
from testbed.spec.run import RunSpec

OUTPUT = "output.txt"
COUNTS = ("round", "samples")
"""Progress counters: rounds or steps, and samples summed over all workers."""
SHARES = ("accuracy", "worst")
CURVE = ("loss", *SHARES)
LAST = 20
"""Number of output lines included in a failure report."""


class ProgramRecords:
    """The records of one run."""

    def __init__(self, run: RunSpec, folder: RunFolder) -> None:
        self._metric, self._folder = METRICS[run.horizon.metric], folder
        self._lines: list[str] = []
        self._metrics: list[dict[str, Any]] = []
        self._notes: list[dict[str, Any]] = []
        self.fault = ""
        """Error message for the first malformed metric line, if any."""

    @property
    def scored(self) -> float:
        """Virtual time of the latest score."""
        return float(self._metrics[-1]["time"]) if self._metrics else 0.0

    @property
    def score(self) -> float | None:
        """Latest value of the target metric."""
        value = self._metric.of(self._metrics[-1]) if self._metrics else None
        return None if value is None else float(value)

    def add(self, line: Line) -> None:
        """Record a line of program output."""
        self._lines.append(f"{line.time:.6f} {line.name} | {line.text}")
        if line.text.startswith(METRIC) and not self.fault:
            try:
                self._add_metrics(line)
            except (ValueError, RecursionError) as error:
                self.fault = f"{line.name} wrote {line.text[:200]!r}: {error}"

    def _add_metrics(self, line: Line) -> None:
        values = json.loads(line.text.removeprefix(METRIC))
        if not isinstance(values, dict):
            raise ValueError('expected a JSON object, such as metric: {"accuracy": 0.81}')
        for name, value in values.items():
            if type(value) not in (int, float):
                raise ValueError(f'"{name}" is not a number')
            if name in SHARES and not 0 <= value <= 1:
                raise ValueError(f'"{name}" must be between 0 and 1')
            if name in COUNTS and not (value >= 0 and float(value).is_integer()):
                raise ValueError(f'"{name}" must be a non-negative integer')
        reserved: tuple[str, ...] = COUNTS
        if self._metric.column in values:  # a training loss alone must not add a point to an accuracy curve
            reserved = (*COUNTS, *CURVE)
            row = {name: values.get(name) for name in CURVE}
            row.update(version=int(values.get("round", len(self._metrics) + 1)), samples=int(values.get("samples", 0)))
            self._metrics.append({"time": line.time, "node": line.name, **row, "distance": None})
        extras = {name: value for name, value in values.items() if name not in reserved}
        self._notes += [self._make_note(line.time, line.name, name, value) for name, value in extras.items()]

    @staticmethod
    def _make_note(time: float, node: str, name: str, value: float) -> dict[str, Any]:
        return {"time": time, "node": node, "name": name, "peer": "", "value": float(value)}

    def failure(self, outcome: Outcome) -> str:
        """Return the reason for a failure, or an empty string. Still running at the horizon is not a failure."""
        failed = [f"{name} exited with code {code}" for name, code in outcome.codes.items() if code]
        aborted = [outcome.fault] if outcome.fault and outcome.sent is None else []
        return "; ".join(failed + aborted)

    def last_lines(self) -> str:
        """Return the last lines of output."""
        return "\n".join(self._lines[-LAST:])

    def finish(self, outcome: Outcome) -> None:
        """Write the output file and all tables."""
        (self._folder.path / OUTPUT).write_text("".join(f"{line}\n" for line in self._lines))
        exits = [self._make_note(time, name, EXIT_CODE, outcome.codes[name]) for name, time in outcome.times.items()]
        write_rows(self._folder.table("metrics"), "metrics", self._metrics)
        write_rows(self._folder.table("notes"), "notes", [*self._notes, *exits])
        for table in TABLES:
            jsonl_to_parquet(self._folder.path, table)
        self._folder.drop_lines()
