"""Classification of files: the user's own or part of an environment or of results, and source code or data."""

import os
import re
import shlex
from collections.abc import Iterable
from contextlib import suppress
from itertools import islice
from pathlib import Path

from testbed.paths import ALGORITHMS, PACKAGE, get_cache_dir, get_home_dir
from testbed.usercode.search import is_library_path

MAX_SOURCE_BYTES = 1_000_000
"""Maximum size of a source file. Larger files are inputs only."""
_MAX_PROBES = 32
"""Number of a directory's entries among which results are looked for."""
_SHELL_SUFFIXES = (".sh", ".bash", ".zsh")
_SOURCE_SUFFIXES = (
    ".py", ".pyx", ".c", ".cc", ".cpp", ".cu", ".h", ".hpp", ".go", ".java", ".jl", ".js", ".lua", ".pl", ".r", ".rb",
    ".rs",
)  # fmt: skip
_SETTING = re.compile(r"\w+=.*|export|readonly|declare|set|[-+]\w+", re.DOTALL)
"""A word of a shell script that only sets variables."""
_PREFIX_ENTRIES = ("bin", "sbin", "etc", "include", "lib", "lib32", "lib64", "libexec", "share", "ssl", "pyvenv.cfg")
"""What belongs to an installation prefix. A project may share its directory with a virtual environment."""
_SYSTEM_PREFIXES = ("/", "/usr", "/usr/local")
_SYSTEM_PATH = re.compile(r"/(proc|sys|boot|nix|snap|var/(cache|lib|log|run)|run/(?!media$)[^/]+|dev/(?!shm$)[^/]+)")
_TOOL_ENTRY = re.compile(
    r"node_modules|__pycache__|\.git(config|ignore|attributes|modules)?|\.hg|.+\.(dist|egg)-info|wan-testbed-run-.+"
)
_LIBRARY_FILE = re.compile(r".+\.(so(\.\d+)*|dylib)|openssl\.cnf")


def is_source_code(file: Path) -> bool:
    """Return whether a file is source code, which results may hold. A script that only sets variables is not."""
    try:
        if file.name.startswith(".") or file.suffix == ".env" or file.stat().st_size > MAX_SOURCE_BYTES:
            return False
        if file.suffix.lower() in _SOURCE_SUFFIXES:
            return True
        with file.open(errors="replace") as stream:
            start = stream.read(2)
            is_script = file.suffix in _SHELL_SUFFIXES or start == "#!"
            return is_script and not _only_sets_variables(start + stream.read())
    except OSError:
        return False


def _only_sets_variables(script: str) -> bool:
    try:
        words = shlex.split(script, comments=True)
    except ValueError:  # an apostrophe in a here-document, or another language
        return False
    names = {word.partition("=")[0] for word in words if "=" in word}  # as in "KEY=1" and then "export KEY"
    return all(_SETTING.fullmatch(word) or word in names for word in words)


def is_saved_model(path: Path) -> bool:
    """Return whether a file is a run's final model. Unlike other results, it can be another experiment's input."""
    return path.name == "final_model.pt" and _is_run_dir(path.parent)


def holds_results(path: Path) -> bool:
    """Return whether a path is the directory of an experiment, or one that has such directories."""
    if path.name == "results" or _is_experiment(path):
        return True
    with suppress(OSError), os.scandir(path) as entries:
        return any(entry.is_dir() and _is_experiment(Path(entry.path)) for entry in islice(entries, _MAX_PROBES))
    return False


def _is_experiment(path: Path) -> bool:
    if not _has(path, ".lock"):
        return False
    return any(_has(path, name) for name in ("report.html", "trials", "invocation.json"))


def _is_run_dir(path: Path) -> bool:
    return _has(path, "env.json") and _has(path, "spec.yaml")


def _has(directory: Path, name: str) -> bool:
    return os.path.exists(directory / name)


class UserFileFilter:
    """Test that separates the user's files from the system, libraries, environments, caches and results.

    Args:
        projects: Directories of the user's code. They count wherever they are, but environments in them do not.
        excluded: Further files and directories that do not count.
    """

    def __init__(self, projects: Iterable[Path], excluded: Iterable[Path] = ()) -> None:
        self._projects = _with_real_paths([*projects, ALGORITHMS])
        self._excluded = _with_real_paths([*excluded, PACKAGE, get_cache_dir(), get_home_dir() / ".cache"])
        self._installed_projects = list(filter(is_library_path, self._projects))
        self._verdicts: dict[Path, bool] = dict.fromkeys(self._projects, True)

    def accepts(self, path: Path) -> bool:
        """Return whether an absolute path is the user's."""
        if not self._is_in_user_area(path):
            return False
        return not is_library_path(path) or any(map(path.is_relative_to, self._installed_projects))

    def _is_in_user_area(self, path: Path) -> bool:
        if path == path.parent:
            return True
        if path not in self._verdicts:
            self._verdicts[path] = self._is_in_user_area(path.parent) and not self._is_foreign(path)
        return self._verdicts[path]

    def _is_foreign(self, path: Path) -> bool:
        if path in self._excluded or _TOOL_ENTRY.fullmatch(path.name) or _SYSTEM_PATH.fullmatch(str(path)):
            return True
        if path.name in _PREFIX_ENTRIES and _is_prefix(path.parent):
            return True
        if not os.path.isdir(path):
            return bool(_LIBRARY_FILE.fullmatch(path.name)) and self._projects.isdisjoint(path.parents)
        return _is_experiment(path) or _is_run_dir(path)


def _is_prefix(directory: Path) -> bool:
    """Return whether the system, a virtual environment, a conda environment or a Python is installed in a directory."""
    if str(directory) in _SYSTEM_PREFIXES or _has(directory, "pyvenv.cfg") or _has(directory, "conda-meta"):
        return True
    return any(directory.glob("lib/python3*/os.py"))


def _with_real_paths(paths: list[Path]) -> set[Path]:
    return {Path(convert(path)) for path in paths for convert in (os.path.abspath, os.path.realpath)}
