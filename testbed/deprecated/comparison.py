"""Comparisons that are built from results and summaries, and the warnings that are now caveats."""

from __future__ import annotations

import math
from collections.abc import Mapping, Sequence
from dataclasses import replace
from pathlib import Path
from typing import TYPE_CHECKING

import pandas as pd

from testbed.analysis.comparison import Comparison
from testbed.analysis.measures.failures.resilience import Incidents
from testbed.analysis.measures.summary import Summary
from testbed.analysis.sweep import SweepSummary, build_sweep_summary
from testbed.analysis.text import failures
from testbed.analysis.text.failures import describe_incidents
from testbed.record.annotations.scale_error import ScaleEstimate, format_scale_warning
from testbed.record.caveat import Caveat
from testbed.record.results import Results
from testbed.runner.reporting.comparison import ExperimentComparison, SweepComparison
from testbed.runner.reporting.next_steps import format_next_steps, list_settling_steps
from testbed.runner.run_command import RunCommand

if TYPE_CHECKING:
    from testbed.runner.reporting.comparison import ConfigResults

CONTROL_WARNING = "this task cannot rank communication methods; use a harder target or non-IID data"
MAX_FAILURE_WARNINGS = 8
MAX_TIE_RATIO = 1.25
WIRE_OVERHEAD = 1514 / 1448


def build_comparison(results: Results, summary: Summary | None) -> Comparison:
    """Return a comparison that uses `summary`, if given, instead of computing its own."""
    comparison = Comparison.of(results)
    if summary is not None:
        comparison.summary = summary
    return comparison


class _OldConstructor(type):
    """Metaclass of a subclass that only changes the constructor, so `isinstance` accepts instances of its base."""

    def __instancecheck__(cls, instance: object) -> bool:
        return isinstance(instance, cls.__mro__[1])


class OneExperiment(ExperimentComparison, metaclass=_OldConstructor):
    """An `ExperimentComparison` of results and their summary."""

    def __init__(self, path: Path, results: Results, summary: Summary, subdir: str = "") -> None:
        sweep = build_sweep_summary(path.name, [({}, results, summary)])
        super().__init__(path, sweep, [({}, build_comparison(results, summary))], subdir)


class WholeSweep(SweepComparison, metaclass=_OldConstructor):
    """A `SweepComparison` of the results of each configuration."""

    def __init__(
        self, path: Path, sweep: SweepSummary, configs: ConfigResults, warnings: tuple[str, ...] = (), subdir: str = ""
    ) -> None:
        comparisons = [(values, Comparison(results)) for values, results in configs]
        known = {caveat.text for caveat in sweep.caveats}
        added = [Caveat("version", "warning", line) for line in warnings if line not in known]
        super().__init__(path, replace(sweep, own_caveats=(*sweep.own_caveats, *added)), comparisons, subdir)


def list_failure_warnings(incidents: Mapping[str, Incidents]) -> list[str]:
    """Return the warnings about stalls, nodes that could not rejoin and ignored workers."""
    return [str(caveat) for caveat in describe_incidents(incidents)]


def list_payload_warnings(results: Results) -> list[str]:
    """Return the warnings about message sizes that did not match the payload model."""
    return [str(caveat) for caveat in Comparison(results).caveats if caveat.kind == "payload"]


def list_program_warnings(results: Results) -> list[str]:
    """Return the warnings about runs of programs."""
    return [str(caveat) for caveat in Comparison(results).caveats if caveat.kind == "program"]


def format_control_warning(summary: Summary) -> str:
    """Return a warning if a control reached the target, otherwise an empty string."""
    return next((f"{caveat}." for caveat in summary.caveats if caveat.kind == "control"), "")


def collect_scale_errors(results: Results) -> dict[str, ScaleEstimate]:
    """Return the estimated scaling errors by label."""
    return Comparison(results).scale_errors


def prefix_labels(texts: Mapping[str, str]) -> list[str]:
    """Return each distinct non-empty text once, prefixed with the labels that have it."""
    return [f"{failures._join(labels)}: {text}" for text, labels in failures._group(texts).items()]


def list_sweep_failure_warnings(sweep: SweepSummary) -> list[str]:
    """Return a sweep's warnings about stalls and ignored workers."""
    return [str(caveat) for caveat in sweep.caveats if caveat.kind in failures.INCIDENT_KINDS]


def format_caveats(degraded: Sequence[str], scale_errors: Mapping[str, ScaleEstimate]) -> list[str]:
    """Format at most one warning for degraded runs and one for scaling errors."""
    lines = []
    if degraded:
        others = f" (and {len(degraded) - 1} more)" if len(degraded) > 1 else ""
        lines.append(f"Degraded: {degraded[0]}{others}")
    if warning := format_scale_warning(scale_errors):
        lines.append(warning)
    return lines


def get_censoring_time(results: Results, runs: pd.DataFrame, horizon: float) -> float:
    """Return the earliest end, in seconds, among the `runs` (rows of `milestones`) that missed the target."""
    missed = runs[runs["time"] == math.inf]
    ends = [results.ends.get(run, horizon) for run in zip(missed["algorithm"], missed["seed"], strict=True)]
    unconfirmed = (results.horizon.sustain - 1) * results.horizon.evaluate_every  # too late to sustain the target
    return max(0.0, min([horizon, *ends]) - unconfirmed)


def format_settle_advice(sweep: SweepSummary, arguments: Sequence[str], results: Path) -> str:
    """Return the step that settles a result, or an empty string if it needs none."""
    return format_next_steps(list_settling_steps(sweep), sweep, RunCommand(tuple(arguments), results))
