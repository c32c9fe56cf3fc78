"""The whole experiment of a command that compares only a part of it, and the command that restores the whole."""

from pathlib import Path
from typing import TYPE_CHECKING

from testbed.paths import format_command, strip_installation
from testbed.record.completeness import Scope, read_scope
from testbed.record.run_dir import RunDir
from testbed.runner.loading import match_stored_axes
from testbed.runner.reuse.selection import list_other_runs, list_whole_runs
from testbed.runner.run_command import RunCommand, shorten_path

if TYPE_CHECKING:
    from testbed.spec.loader.sweep import Sweep


def find_scope(sweep: Sweep, results: Path) -> Scope:
    """Return the scope of a command, if `--only` leaves out runs of its file or other runs are selected."""
    if sweep.is_whole_file:
        return Scope()
    others = list_other_runs(sweep, results)
    runs = frozenset(list_whole_runs(sweep, results))
    if others is not None:
        runs |= others | read_scope(results / sweep.name).runs
    if len(runs) == len(sweep.runs):
        return Scope()
    if sweep.only and sweep.arguments and not (others and _needs_directory(sweep, results)):
        whole = RunCommand(sweep.arguments, results).without_option("--only")
        command = str(whole.without_option("--cluster"))  # a shared figure should not name a scheduler
    elif others and all(RunDir(path).done for path in runs - _list_own_runs(sweep, results)):
        command = format_command("report", shorten_path(results / sweep.name))
    else:
        return Scope(runs)
    return Scope(runs, f'"{strip_installation(command)}" restores the whole')


def describe_interrupted(root: Path) -> str:
    """Count the finished runs of an interrupted experiment. Return "" if none or all of them have finished."""
    note = read_scope(root).check_finished()
    return f"{note.text}: {format_command('report', shorten_path(root))}" if note else ""


def _list_own_runs(sweep: Sweep, results: Path) -> set[Path]:
    return {RunDir.for_run(results, run).path for run in sweep.runs}


def _needs_directory(sweep: Sweep, results: Path) -> bool:
    """Return whether the command would still leave out runs without `--only`, because of its `--set`."""
    if sweep.whole is None or sweep.whole.is_whole_file:
        return False
    return bool(list_other_runs(match_stored_axes(sweep.whole, results), results))
