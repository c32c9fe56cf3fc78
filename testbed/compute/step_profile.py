"""Measured steps as a profile: the file that `compute: {step: ./laptop.yaml}` refers to."""

from __future__ import annotations

import json
import os
from collections.abc import Mapping
from datetime import date
from pathlib import Path

from testbed.compute.step_benchmark import MeasuredStep
from testbed.compute.throughput_benchmark import Throughputs
from testbed.record.provenance.environment import environment
from testbed.spec.run import AlgorithmChoice
from testbed.spec.sections.profiles import PerSample, fitted, short


def sizes_around(batch: int) -> list[int]:
    """Return three batch sizes that separate a step's fixed cost: the one asked for, a quarter, and four times it."""
    return [batch // 4, batch, 4 * batch] if batch >= 8 else [batch, 4 * batch, 16 * batch]


def path_fault(path: Path) -> str:
    """Return why no profile can be written there, and the remedy; empty if one can."""
    if path.suffix not in (".yaml", ".yml"):
        return f"{path} does not end in .yaml, as a profile must; write {path}.yaml"
    try:
        if path.exists():
            return f"{path} exists already; remove it, or take another name"
    except OSError as error:
        return f"{path}: {error.strerror}; take another name"
    if not path.parent.is_dir() or not os.access(path.parent, os.W_OK):
        return f"{path.parent} is not a folder that can be written to; take another one"
    return ""


class StepProfile:
    """What steps of several batch sizes took, and the line fitted to their medians."""

    def __init__(
        self, model: str, data: str, steps: Mapping[int, MeasuredStep], throughputs: Throughputs | None = None
    ) -> None:
        self._model, self._data, self._steps, self._throughputs = model, data, steps, throughputs
        self.line: PerSample = fitted({batch: step.median for batch, step in steps.items()})
        self.off = max(abs(self.line.of(batch) / step.median - 1) for batch, step in steps.items())
        """maximum relative error of the line at a median."""

    def write(self, path: Path) -> list[str]:
        """Write the file and return a summary of it."""
        path.write_text(self._text(path.name), encoding="utf-8")
        return [
            f"batches of {', '.join(map(str, self._steps))}: {self.line}, {self.off:.1%} off at most",
            f"wrote {path}; an experiment file beside it says  compute: {{step: ./{path.name}}}",
        ]

    def _text(self, name: str) -> str:
        # As recorded with results, but without an algorithm.
        made_with = environment(None, AlgorithmChoice("", ""))
        machine = made_with["machine"]
        rows = [
            f"  - {{batch: {batch}, median: {short(s.median)}, low: {short(s.low)}, high: {short(s.high)}}}"
            for batch, s in self._steps.items()
        ]
        return "\n".join(
            [
                "# What a mini-batch takes on one thread of this machine, by `testbed measure-step`.",
                f"# An experiment file beside this one names it: `compute: {{step: ./{name}}}`.",
                f"device: {json.dumps(machine['processor'])}",
                f"cores: {machine['cores']}",
                f"model: {json.dumps(self._model)}",
                f"data: {json.dumps(self._data)}",
                f"# base + sample x batch; {self.off:.1%} off the medians below at most",
                f"step: {{base: {short(self.line.base)}, sample: {short(self.line.sample)}}}",
                *(self._throughputs.format_keys() if self._throughputs else ()),
                "measured:   # nine steps in ten took `low` to `high`",
                *rows,
                f"torch: {json.dumps(made_with['packages']['torch'])}",
                f"date: {date.today()}",
                "",
            ]
        )
