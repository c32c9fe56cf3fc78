"""Detection of experiments that an upgrade of the testbed has changed: built-in ones, and files that rely on a default.

The evidence is what every version stores with its results, so no list of earlier versions is needed. A wrong answer
loses nothing: either the command asks for `--replace`, or the results move aside without it.
"""

import shlex
import subprocess
from collections.abc import Iterable, Mapping, Sequence
from itertools import pairwise
from pathlib import Path
from typing import TYPE_CHECKING

from testbed.errors import UserError
from testbed.paths import EXPERIMENTS, NETWORKS, PROJECT, SHIPPED, format_command
from testbed.record.json_file import read_json
from testbed.record.provenance.environment import hash_package
from testbed.record.provenance.experiment_file import has_source, read_sections
from testbed.record.provenance.invocation import read_command
from testbed.runner.loading import find_builtin_experiment
from testbed.runner.reporting.settle import is_seeds_setting
from testbed.spec.sections.profiles import Profile
from testbed.usercode.credentials import are_different
from testbed.version import version

if TYPE_CHECKING:
    from testbed.spec.loader.sweep import Sweep

GIT_TIMEOUT = 10.0
CHANGED_DEFAULTS = (
    "algorithm.graph",
    "compute.step",
    "fair (the same start)",
    "horizon.evaluate_every",
    "horizon.score",
    "network.routes",
    "tune.lr",
    "workload.data (training samples)",
    "workload.optimizer",
    "workload.weighting",
)
"""The settings to which some version has given another default, as `testbed.record.spec_diff` names them.

Any other difference may come from a file that the experiment refers to, such as its network. `CHANGELOG.md` says how
to get each former value.
"""


class UpgradeError(UserError):
    """Stored results differ from their experiment because of an upgrade."""

    def __init__(self, root: Path, cause: str) -> None:
        command = format_command("report", str(root))
        super().__init__(f"{root}: {cause}. Run the experiment again, or read the runs as they are: {command}")
        self.root = root
        self.cause = cause


def is_unchanged(sweep: Sweep, results: Path) -> bool:
    """Return whether the stored results come from this file and these `--set` options, apart from the seeds."""
    roots = (results / name for name in (sweep.name, sweep.tuning_dir))
    root = next(filter(has_source, roots), None)
    if root is None or sweep.source is None:
        return False
    stored = read_sections(root)
    current = sweep.source.sections
    if any(are_different(stored.get(key, ""), current.get(key, "")) for key in {*stored, *current} - {"seeds"}):
        return False
    return _list_settings(_read_arguments(root) or ()) == _list_settings(sweep.arguments)


def has_changed_defaults(sweep: Sweep, results: Path, conflicts: Mapping[Path, Sequence[str]]) -> bool:
    """Return whether changed defaults alone explain the conflicts between an experiment and its results.

    Args:
        sweep: The experiment.
        results: Root directory of all results.
        conflicts: The changed settings of each finished run and trial whose settings differ.
    """
    keys = set(CHANGED_DEFAULTS)
    sections = (config.experiment.compute for config in sweep.configs)
    if any(compute and isinstance(compute.step, Profile) for compute in sections):
        keys.remove("compute.step")  # the profile may have been edited
    prefixes = tuple(f"{key}:" for key in keys)
    if not all(change.startswith(prefixes) for changes in conflicts.values() for change in changes):
        return False
    return is_unchanged(sweep, results) and not any(map(_is_from_this_version, conflicts))


def find_builtin_file(sweep: Sweep) -> Path | None:
    """Return the built-in file of an experiment; None if it has another source, or `--set` changes more than seeds."""
    if not sweep.arguments or _list_settings(sweep.arguments):
        return None
    file = _resolve(sweep.arguments[0])
    return file if file.is_relative_to(EXPERIMENTS.resolve()) else None


def has_changed_builtin(sweep: Sweep, results: Path, conflicts: Iterable[Path]) -> bool:
    """Return whether an upgrade, and not the user, caused the conflicts between a built-in experiment and its results.

    The file must have no known edits, and the results must not come from one of the user's own experiments. Then either
    another version produced them, or the same command did, with a file that is known to be as released now.

    Args:
        sweep: The experiment.
        results: Root directory of all results.
        conflicts: Directories of the finished runs and trials whose settings differ.
    """
    file = find_builtin_file(sweep)
    if file is None:
        return False
    is_edited = _check_edited(file)
    arguments = _read_arguments(results / sweep.name)
    if is_edited or (arguments is not None and not _names_builtin(arguments, file)):
        return False
    if not any(map(_is_from_this_version, conflicts)):
        return True
    if is_edited is None or not arguments:
        return False
    return _resolve(arguments[0]) == file and not _list_settings(arguments)


def _resolve(argument: str) -> Path:
    return (find_builtin_experiment(Path(argument)) or Path(argument)).resolve()


def _list_settings(arguments: Sequence[str]) -> list[str]:
    """Return the values of `--set`, except for the seeds."""
    return [value for option, value in pairwise(arguments) if option == "--set" and not is_seeds_setting(value)]


def _read_arguments(root: Path) -> list[str] | None:
    """Return the arguments of the command that wrote a directory; empty for a Python call, and None if unknown."""
    command = read_command(root)
    if command.startswith("testbed.run("):
        return []
    try:
        return shlex.split(command)[2:] or None
    except ValueError:
        return None


def _names_builtin(arguments: Sequence[str], file: Path) -> bool:
    """Return whether the arguments of `testbed run` name this built-in experiment, wherever it was then."""
    if not arguments:
        return False
    path = Path(arguments[0])
    if path.name == file.name and EXPERIMENTS.name in path.parts:
        return True
    return str(path) == file.stem or path.resolve() == file


def _is_from_this_version(run_dir: Path) -> bool:
    """Compare the source as well as the version number, which is constant in builds without git's history."""
    environment = read_json(run_dir / "env.json")
    return (environment.get("testbed"), environment.get("package_digest")) == (version(), hash_package())


def _check_edited(file: Path) -> bool | None:
    """Return whether a built-in file or network has uncommitted changes, or None if git cannot tell."""
    if PROJECT == SHIPPED:
        return False
    if not (PROJECT / ".git").exists():
        return None
    try:
        return bool(_read_status(file, "all") or _read_status(NETWORKS, "no"))
    except OSError, subprocess.SubprocessError:
        return None


def _read_status(path: Path, untracked: str) -> bytes:
    git = ["git", "-c", "safe.directory=*", "--no-optional-locks"]
    command = [*git, "status", "--porcelain", f"--untracked-files={untracked}", "--", str(path)]
    return subprocess.run(command, cwd=PROJECT, capture_output=True, timeout=GIT_TIMEOUT, check=True).stdout
