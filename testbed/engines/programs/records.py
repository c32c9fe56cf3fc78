"""What a run of programs leaves in its folder: their output, the metrics that they print, and how each ended.

A line like `metric: {"accuracy": 0.81, "loss": 0.6}` is a point of the run's curve, at the virtual time at which it was
written, if it holds the metric of the experiment's target. Other numbers, like `"throughput": 12.5`, go to the table
`notes`.
"""

from __future__ import annotations

import json
from collections import deque
from typing import Any

from testbed.engines.programs.launch_env import METRIC
from testbed.engines.programs.supervisor import Line, Outcome
from testbed.record.run_dir import RunFolder
from testbed.record.tables import EXIT_CODE, TABLES, jsonl_to_parquet, write_rows
from testbed.spec.metric import METRICS
from testbed.spec.run import RunSpec

OUTPUT = "output.txt"
COUNTS = ("round", "samples")
"""How far training is: rounds or steps, and the samples of all workers."""
SHARES = ("accuracy", "worst")
CURVE = ("loss", *SHARES)
LAST = 20
"""lines that explain a failure."""


class ProgramRecords:
    """The records of one run."""

    def __init__(self, run: RunSpec, folder: RunFolder) -> None:
        self._metric, self._folder = METRICS[run.horizon.metric], folder
        self._lines: list[str] = []
        self._last: deque[str] = deque(maxlen=LAST)
        self._metrics: list[dict[str, Any]] = []
        self._notes: list[dict[str, Any]] = []
        self.fault = ""
        """What is wrong with a metric; empty if nothing is."""

    @property
    def scored(self) -> float:
        """Virtual time of the newest metrics."""
        return float(self._metrics[-1]["time"]) if self._metrics else 0.0

    @property
    def score(self) -> float | None:
        """The newest value of the experiment's metric."""
        value = self._metric.of(self._metrics[-1]) if self._metrics else None
        return None if value is None else float(value)

    def add(self, line: Line) -> None:
        """Add a line that a program has written."""
        text = f"{line.time:.6f} {line.name} | {line.text}"
        self._lines.append(text)
        self._last.append(text)
        if line.text.startswith(METRIC) and not self.fault:
            try:
                self._add_metrics(line)
            except (ValueError, RecursionError) as error:
                self.fault = f"{line.name} wrote {line.text[:200]!r}: {error}"

    def _add_metrics(self, line: Line) -> None:
        values = json.loads(line.text.removeprefix(METRIC))
        if not isinstance(values, dict):
            raise ValueError('write an object, like metric: {"accuracy": 0.81}')
        for name, value in values.items():
            if type(value) not in (int, float):
                raise ValueError(f'"{name}" is not a number')
            if name in SHARES and not 0 <= value <= 1:
                raise ValueError(f'"{name}" is a share from 0 to 1')
            if name in COUNTS and not (value >= 0 and float(value).is_integer()):
                raise ValueError(f'"{name}" counts, so it is a whole number')
        elsewhere: tuple[str, ...] = COUNTS
        if self._metric.column in values:  # a step's loss alone is no point of an accuracy's curve
            elsewhere = (*COUNTS, *CURVE)
            known = {name: values.get(name) for name in CURVE}
            done = {
                "version": int(values.get("round", len(self._metrics) + 1)),
                "samples": int(values.get("samples", 0)),
            }
            self._metrics.append({"time": line.time, "node": line.name, **done, **known, "distance": None})
        rest = {name: value for name, value in values.items() if name not in elsewhere}
        self._notes += [self._note(line.time, line.name, name, value) for name, value in rest.items()]

    @staticmethod
    def _note(time: float, node: str, name: str, value: float) -> dict[str, Any]:
        return {"time": time, "node": node, "name": name, "peer": "", "value": float(value)}

    def failure(self, outcome: Outcome) -> str:
        """Return why a run that has ended has failed; empty if it has not. Some may still run when the time is over."""
        failed = [f"{name} ended with {code}" for name, code in outcome.codes.items() if code]
        aborted = [outcome.fault] if outcome.fault and outcome.sent is None else []
        return "; ".join(failed + aborted)

    def last_lines(self) -> str:
        """Return what was written last, to explain a failure."""
        self._write_output()
        return "\n".join(self._last)

    def finish(self, outcome: Outcome) -> None:
        """Write all tables."""
        ends = outcome.times.items()
        ended = [self._note(time, name, EXIT_CODE, outcome.codes[name]) for name, time in ends]
        write_rows(self._folder.table("metrics"), "metrics", self._metrics)
        write_rows(self._folder.table("notes"), "notes", [*self._notes, *ended])
        for table in TABLES:
            jsonl_to_parquet(self._folder.path, table)
        self._folder.drop_lines()
        self._write_output()

    def _write_output(self) -> None:
        (self._folder.path / OUTPUT).write_text("".join(f"{line}\n" for line in self._lines))
