"""Whether a result covers its whole experiment. Every output takes its mark from `check_completeness`."""

from collections.abc import Iterable
from dataclasses import dataclass
from pathlib import Path

from testbed.record.annotations.selection import describe_omitted, list_planned_dirs, read_selection
from testbed.record.caveat import PARTIAL, Caveat, find_partial
from testbed.record.results import Results, list_runs
from testbed.record.run_dir import RunDir


@dataclass(frozen=True)
class Scope:
    """The whole of an experiment, of which some loaded runs may be only a part."""

    runs: frozenset[Path] = frozenset()
    """The directories of its runs, which need not exist."""
    action: str = ""
    """How to obtain the whole, unless repeating the command does."""

    def list_finished(self) -> list[Path]:
        """Return the runs that are marked as done, without reading them."""
        return [path for path in self.runs if RunDir(path).done]

    def check_finished(self) -> Caveat | None:
        """Return a note that counts the finished runs, unless none or all of them have finished."""
        return find_partial(check_completeness(self.list_finished(), self))


def read_scope(root: Path) -> Scope:
    """Return the selected, planned and listed runs of an experiment, a sweep or a configuration."""
    runs: set[Path] = set()
    omitted: set[Path] = set()
    for directory in (root, *list_planned_dirs(root)):
        selection = read_selection(directory)
        runs.update(path for _, _, path in list_runs(directory, selection))
        runs.update(directory / name for name in selection.listed)
        omitted.update(directory / label / f"seed={seed}" for label, seed in selection.omitted_runs)
    return Scope(frozenset(runs - omitted))


def check_completeness(compared: Iterable[Path | str], scope: Scope) -> tuple[Caveat, ...]:
    """Return a note that counts the compared runs, given their directories, if the experiment has others."""
    part = set(map(Path, compared))
    whole = part | scope.runs
    if not part or part == whole:
        return ()
    counts = {
        "algorithms": [len({run.parent.name for run in runs}) for runs in (part, whole)],
        "configurations": [len({run.parents[1] for run in runs}) for runs in (part, whole)],
    }
    text = f"Partial result, from {len(part):,} of {len(whole):,} runs"
    if gaps := [f"{count:,} of {total:,} {noun}" for noun, (count, total) in counts.items() if count < total]:
        text += f" ({', '.join(gaps)})"
    return (Caveat(PARTIAL, "note", text, action=scope.action),)


def check_loaded(configs: Iterable[Results], scope: Scope) -> tuple[Caveat, ...]:
    """Apply `check_completeness` to loaded runs. Those that failed or cannot be read are a part of the whole."""
    done: list[str] = []
    whole = set(scope.runs)
    for results in configs:
        done.extend(results.done["path"])
        whole.update(map(Path, results.lost["path"]))
    return check_completeness(done, Scope(frozenset(whole), scope.action))


def note_missing_runs(results: Results, root: Path, scope: Scope) -> Results:
    """Add notes if the results are only a part of `scope`, and if their directory has further finished runs."""
    notes = *describe_omitted(root, results.runs["path"]), *check_loaded([results], scope)
    return results.replace(settings_caveats=(*results.settings_caveats, *notes))
