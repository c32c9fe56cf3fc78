"""The command that settles an uncertain result by adding evaluations or seeds."""

from __future__ import annotations

import shlex
from collections.abc import Sequence
from decimal import Decimal
from itertools import pairwise
from pathlib import Path
from typing import TYPE_CHECKING

from testbed.record.provenance.invocation import read_command
from testbed.slurm import SLURM, format_submission

if TYPE_CHECKING:
    from testbed.analysis.measures.summary import Summary
    from testbed.analysis.sweep import SweepSummary

REFINEMENT = 10
"""Factor by which the advice shortens the evaluation interval."""
FIRST_REFINEMENT = 100
"""The same if the first evaluation met the target, which may have been reached much earlier."""


def format_settle_advice(sweep: SweepSummary, arguments: Sequence[str], results: Path) -> str:
    """Return a line with the command that settles a result, or an empty string if it needs none.

    Args:
        sweep: The result.
        arguments: The arguments of `testbed run` without `--results`; empty if the experiment has no file.
        results: Root directory of all results.
    """
    if sweep.bandwidth_curves:
        return ""
    if not all(summary.shows_speedups for _, summary in sweep.configs):  # a warning gives the interval
        return ""
    options = []
    if value := _choose_interval(sweep):
        key = "horizon.evaluate_every"
        options.append("--replace")
    elif value := _choose_seeds(sweep):
        key = "seeds"
    else:
        return ""
    if not arguments:
        name = key.removeprefix("horizon.")
        return f'To settle it, run the experiment again with "{name}: {value}".'
    if results.is_relative_to(Path.cwd()):  # a saved notebook should not name a directory of its machine
        results = results.relative_to(Path.cwd())
    directory = [] if results.resolve() == Path("results").resolve() else ["--results", str(results)]
    command = ["testbed", "run", *_remove_setting(arguments, key), *directory, "--set", f"{key}={value}", *options]
    if ("--cluster", SLURM) in pairwise(arguments):
        return f"To settle it: {format_submission(shlex.join(command))}"
    return f"To settle it: {shlex.join(command)}"


def _choose_interval(sweep: SweepSummary) -> str:
    """Return a shorter `evaluate_every` if the present one decided an answer, and else an empty string."""
    from testbed.analysis.measures.inference.ties import is_at_first_evaluation

    intervals = []
    for _, summary in sweep.configs:
        if summary.unresolved and not summary.unfinished:
            factor = FIRST_REFINEMENT if is_at_first_evaluation(summary.unresolved[0]) else REFINEMENT
            intervals.append(summary.resolution / factor)
    if not intervals or any(axis.endswith(("horizon", "evaluate_every")) for axis in sweep.axes):
        return ""
    rounded = Decimal(f"{min(intervals):.1g}")
    return f"{rounded:f} s"


def _choose_seeds(sweep: SweepSummary) -> str:
    """Return the value of `seeds` that would settle a result, or an empty string if more seeds would not help."""
    from testbed.spec.sections.seeds import StoppingRule

    unsettled = [summary for _, summary in sweep.configs if _needs_seeds(summary)]
    if not unsettled or any(axis.startswith("seeds") for axis in sweep.axes):
        return ""
    test = unsettled[0].ranked[0].sequential
    rule = test.rule if test else StoppingRule()
    num_seeds = max(summary.ranked[0].num_seeds for summary in unsettled)
    if num_seeds < rule.max_seeds:
        return "auto"
    margin = "" if rule.margin == StoppingRule.margin else f", margin: {100 * rule.margin:g}%"
    return f"{{auto: {{max_seeds: {2 * num_seeds}{margin}}}}}"


def read_arguments(root: Path) -> list[str]:
    """Return the arguments of the `testbed run` command that wrote a directory, without `--results`, if it is known."""
    command = read_command(root)
    return shlex.split(command)[2:-2] if command.startswith("testbed run ") else []


def _needs_seeds(summary: Summary) -> bool:
    """Return whether the verdict is open for lack of seeds, and not because runs are missing."""
    if summary.is_settled or summary.unresolved or summary.unfinished or summary.is_timing_only:
        return False
    first = summary.ranked[0]
    return first.sequential is None or first.num_seeds >= first.sequential.rule.max_seeds


def _remove_setting(arguments: Sequence[str], key: str) -> list[str]:
    """Remove each `--set` of a key or its parts."""
    kept: list[str] = []
    for word in arguments:
        if kept[-1:] == ["--set"] and _sets_key(word, key):
            kept.pop()
        else:
            kept.append(word)
    return kept


def is_seeds_setting(setting: str) -> bool:
    """Return whether the value of a `--set` option changes the seeds."""
    return _sets_key(setting, "seeds")


def _sets_key(setting: str, key: str) -> bool:
    path = setting.partition("=")[0].strip()
    return path == key or path.startswith(f"{key}.")
