"""The note that marks the outputs of a command as partial, because it compares only a part of its experiment."""

from pathlib import Path
from typing import TYPE_CHECKING

from testbed.paths import format_command, strip_installation
from testbed.record.caveat import PARTIAL, Caveat
from testbed.runner.loading import match_stored_axes, select_configs
from testbed.runner.reuse.selection import count_other_runs
from testbed.runner.run_command import RunCommand, shorten_path

if TYPE_CHECKING:
    from testbed.spec.loader.sweep import Sweep


def describe_partial(sweep: Sweep, results: Path) -> tuple[Caveat, ...]:
    """Return a note if `--only` leaves out a part of the file, or if a command leaves out other selected runs."""
    if sweep.is_whole_file:
        return ()
    scope = _describe_only(sweep)
    num_others = count_other_runs(sweep, results)
    if scope and sweep.arguments and not (num_others and _needs_directory(sweep, results)):
        whole = RunCommand(sweep.arguments, results).without_option("--only")
        command = str(whole.without_option("--cluster"))  # a shared figure should not name a scheduler
    elif num_others:
        scope = scope or f"{len(sweep.runs):,} of {len(sweep.runs) + num_others:,} runs"
        command = format_command("report", shorten_path(results / sweep.name))
    else:
        return ()
    text = f"The report and its figures are partial, with {scope}"
    return (Caveat(PARTIAL, "note", text, action=f'"{strip_installation(command)}" restores the whole'),)


def _describe_only(sweep: Sweep) -> str:
    """Count what `--only` selects, as in "1 of 3 algorithms". Return "" if that is everything."""
    if sweep.whole is None:
        return ""
    selected = select_configs(sweep.whole, sweep.only)  # `sweep` lacks the algorithms that tuning eliminated
    counts = {
        "algorithms": (_count_algorithms(selected), _count_algorithms(sweep.whole)),
        "configurations": (len(selected.configs), len(sweep.whole.configs)),
    }
    return " and ".join(f"{count} of {total} {noun}" for noun, (count, total) in counts.items() if count < total)


def _count_algorithms(sweep: Sweep) -> int:
    return len({entry.label for config in sweep.configs for entry in config.experiment.algorithms})


def _needs_directory(sweep: Sweep, results: Path) -> bool:
    """Return whether the command would still leave out runs without `--only`, because of its `--set`."""
    if sweep.whole is None or sweep.whole.is_whole_file:
        return False
    return count_other_runs(match_stored_axes(sweep.whole, results), results) > 0
