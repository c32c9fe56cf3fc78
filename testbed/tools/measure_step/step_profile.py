"""Generation of device profiles, as used by `compute: {step: ./laptop.yaml}`."""

import json
import os
from collections.abc import Mapping
from datetime import date
from pathlib import Path

from testbed.record.provenance.environment import collect_environment
from testbed.spec.run import AlgorithmConfig
from testbed.spec.sections.profiles import StepModel, fit_step_model, format_step_time
from testbed.tools.measure_step.step_benchmark import StepTiming
from testbed.tools.measure_step.throughput_benchmark import Throughputs


def choose_batch_sizes(size: int) -> list[int]:
    """Return three batch sizes a factor of four apart, including `size`, to separate fixed and per-sample costs."""
    return [size // 4, size, 4 * size] if size >= 8 else [size, 4 * size, 16 * size]


def check_profile_path(path: Path) -> str:
    """Return an error message if a profile cannot be written to `path`, otherwise an empty string."""
    if path.suffix not in (".yaml", ".yml"):
        return f"{path}: a profile must have the extension .yaml; use {path}.yaml"
    try:
        if path.exists():
            return f"{path} already exists; remove it or choose another name"
    except OSError as error:
        return f"{path}: {error.strerror}; choose another name"
    if not path.parent.is_dir() or not os.access(path.parent, os.W_OK):
        return f"{path.parent} is not a writable directory; choose another location"
    return ""


class StepProfile:
    """Step times for several batch sizes, with a linear fit to their medians."""

    def __init__(
        self, model: str, dataset: str, timings: Mapping[int, StepTiming], throughputs: Throughputs | None = None
    ) -> None:
        self._model, self._dataset, self._timings, self._throughputs = model, dataset, timings, throughputs
        self.fit: StepModel = fit_step_model({size: timing.median for size, timing in timings.items()})
        self.max_error = max(abs(self.fit.predict(size) / timing.median - 1) for size, timing in timings.items())
        """Maximum relative error of the fit."""

    def write(self, path: Path) -> list[str]:
        """Write the profile and return summary lines."""
        path.write_text(self._format_yaml(path.name), encoding="utf-8")
        return [
            f"batch sizes {', '.join(map(str, self._timings))}: {self.fit}, maximum error {self.max_error:.1%}",
            f"wrote {path}; in an experiment file in the same directory, use  compute: {{step: ./{path.name}}}",
        ]

    def _format_yaml(self, name: str) -> str:
        # Reuse the environment record of a run, with a placeholder algorithm.
        env = collect_environment(None, AlgorithmConfig("", ""))
        machine = env["machine"]
        rows = []
        for size, timing in self._timings.items():
            median, low, high = map(format_step_time, (timing.median, timing.p5, timing.p95))
            rows.append(f"  - {{batch: {size}, median: {median}, low: {low}, high: {high}}}")
        lines = [
            "# Single-threaded time per mini-batch, measured by `testbed measure-step`.",
            f"# Usage from the same directory: `compute: {{step: ./{name}}}`.",
            f"device: {json.dumps(machine['processor'])}",
            f"cores: {machine['cores']}",
            f"model: {json.dumps(self._model)}",
            f"data: {json.dumps(self._dataset)}",
            f"# base + sample x batch, fitted to the medians below (maximum error {self.max_error:.1%})",
            f"step: {{base: {format_step_time(self.fit.base)}, sample: {format_step_time(self.fit.sample)}}}",
            *(self._throughputs.format_yaml() if self._throughputs else ()),
            "measured:   # `low` and `high` are the 5th and 95th percentiles",
            *rows,
            f"torch: {json.dumps(env['packages']['torch'])}",
            f"date: {date.today()}",
        ]
        return "\n".join(lines) + "\n"
