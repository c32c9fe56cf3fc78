"""The evaluation interval or the seeds that would settle an uncertain result."""

import shlex
from decimal import Decimal
from pathlib import Path

from testbed.record.provenance.invocation import read_command
from testbed.runner.run_command import sets_key
from testbed.spec.sections.seeds import StoppingRule
lazy from testbed.analysis.measures.inference.ties import is_at_first_evaluation
lazy from testbed.analysis.measures.summary import Summary
lazy from testbed.analysis.sweep import SweepSummary

REFINEMENT = 10
"""Factor by which the advice shortens the evaluation interval."""
FIRST_REFINEMENT = 100
"""The same if the first evaluation met the target, which may have been reached much earlier."""
MIN_ADVISED_SEEDS = 6
"""The fewest seeds that are advised without a target. Results then have confidence intervals."""


def choose_interval(sweep: SweepSummary) -> str:
    """Return a shorter `evaluate_every` if the present one decided an answer, and else an empty string."""
    intervals = []
    for _, summary in sweep.configs:
        if summary.unresolved and not summary.unfinished:
            factor = FIRST_REFINEMENT if is_at_first_evaluation(summary.unresolved[0]) else REFINEMENT
            intervals.append(summary.resolution / factor)
    if not intervals or any(axis.endswith(("horizon", "evaluate_every")) for axis in sweep.axes):
        return ""
    rounded = Decimal(f"{min(intervals):.1g}")
    return f"{rounded:f} s"


def choose_seeds(sweep: SweepSummary) -> str:
    """Return the value of `seeds` that would settle a result, or an empty string if more seeds would not help."""
    unsettled = [summary for _, summary in sweep.configs if _needs_seeds(summary)]
    if not unsettled or any(axis.startswith("seeds") for axis in sweep.axes):
        return ""
    if not all(summary.has_target for _, summary in sweep.configs):  # `auto` needs one
        return _extend_seeds({seed for summary in unsettled for row in summary.ranked for seed in row.times})
    test = unsettled[0].ranked[0].sequential
    rule = test.rule if test else StoppingRule()
    num_seeds = max(summary.ranked[0].num_seeds for summary in unsettled)
    if num_seeds < rule.max_seeds:
        return "auto"
    margin = "" if rule.margin == StoppingRule.margin else f", margin: {100 * rule.margin:g}%"
    return f"{{auto: {{max_seeds: {2 * num_seeds}{margin}}}}}"


def _extend_seeds(seeds: set[int]) -> str:
    """Return twice as many seeds, including the present ones, or an empty string if these are many already."""
    count = min(max(2 * len(seeds), MIN_ADVISED_SEEDS), StoppingRule.max_seeds)
    if count <= len(seeds):
        return ""
    first = min(seeds)
    if max(seeds) - first < count:
        return f"{first}..{first + count - 1}"
    added = range(max(seeds) + 1, max(seeds) + 1 + count - len(seeds))
    return str([*sorted(seeds), *added])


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


def is_seeds_setting(setting: str) -> bool:
    """Return whether the value of a `--set` option changes the seeds."""
    return sets_key(setting, "seeds")
