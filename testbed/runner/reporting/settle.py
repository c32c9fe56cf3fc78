"""The command that settles an uncertain result by adding seeds."""

from __future__ import annotations

import shlex
from collections.abc import Sequence
from pathlib import Path
from typing import TYPE_CHECKING

from testbed.record.provenance.invocation import read_command

if TYPE_CHECKING:
    from testbed.analysis.measures.summary import Summary
    from testbed.analysis.sweep import SweepSummary


def format_settle_advice(sweep: SweepSummary, arguments: Sequence[str], results: Path) -> str:
    """Return a line with the command that settles a result, or an empty string if more seeds would not help.

    Args:
        sweep: The result.
        arguments: The arguments of `testbed run` without `--results`; empty if the experiment has no file.
        results: Root directory of all results.
    """
    from testbed.spec.sections.seeds import StoppingRule

    unsettled = [summary for _, summary in sweep.configs if _needs_seeds(summary)]
    if not unsettled or sweep.bandwidth_curves or any(axis.startswith("seeds") for axis in sweep.axes):
        return ""
    test = unsettled[0].ranked[0].sequential
    rule = test.rule if test else StoppingRule()
    num_seeds = max(summary.ranked[0].num_seeds for summary in unsettled)
    value = "auto"
    if num_seeds >= rule.max_seeds:
        margin = "" if rule.margin == StoppingRule.margin else f", margin: {100 * rule.margin:g}%"
        value = f"{{auto: {{max_seeds: {2 * num_seeds}{margin}}}}}"
    if not arguments:
        return f'To settle it, run the experiment again with "seeds: {value}".'
    directory = [] if results.resolve() == Path("results").resolve() else ["--results", str(results)]
    command = ["testbed", "run", *_remove_seeds(arguments), *directory, "--set", f"seeds={value}"]
    return f"To settle it: {shlex.join(command)}"


def read_arguments(root: Path) -> list[str]:
    """Return the arguments of the `testbed run` command that wrote a directory, without `--results`, if it is known."""
    command = read_command(root)
    return shlex.split(command)[2:-2] if command.startswith("testbed run ") else []


def _needs_seeds(summary: Summary) -> bool:
    """Return whether the verdict is open for lack of seeds, and not because runs are missing."""
    if summary.is_settled or summary.unfinished or summary.is_timing_only:
        return False
    first = summary.ranked[0]
    return first.sequential is None or first.num_seeds >= first.sequential.rule.max_seeds


def _remove_seeds(arguments: Sequence[str]) -> list[str]:
    """Remove each `--set seeds=...`."""
    kept: list[str] = []
    for word in arguments:
        if kept[-1:] == ["--set"] and is_seeds_setting(word):
            kept.pop()
        else:
            kept.append(word)
    return kept


def is_seeds_setting(setting: str) -> bool:
    """Return whether the value of a `--set` option changes the seeds."""
    path = setting.partition("=")[0].strip()
    return path.partition(".")[0] == "seeds"
