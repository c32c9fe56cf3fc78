"""The `testbed run` command of an experiment, from which advice derives the commands that it prints."""

from collections.abc import Callable, Sequence
from dataclasses import dataclass, replace
from itertools import count, pairwise
from pathlib import Path

from testbed.paths import format_command
from testbed.spec.engines import ENGINES
from testbed.spec.loader.experiment_name import derive_name
from testbed.system.slurm import SLURM, format_submission


@dataclass(frozen=True)
class RunCommand:
    """A command that runs an experiment."""

    arguments: tuple[str, ...] = ()
    """The file and the options other than `--results`; empty if the experiment has no file."""
    results: Path = Path("results")
    """Root directory of all results."""

    def __str__(self) -> str:
        command = self.format("run")
        if SLURM in self.list_values("--cluster"):
            return format_submission(command)
        return command

    def format(self, subcommand: str) -> str:
        """Return the shell command that passes the arguments to a subcommand of `testbed`."""
        words = [subcommand, *self.arguments]
        if self.results.resolve() != Path("results").resolve():
            words += ["--results", shorten_path(self.results)]
        return format_command(*words)

    def list_values(self, option: str) -> list[str]:
        """Return the value of each occurrence of an option."""
        return [value for word, value in pairwise(self.arguments) if word == option]

    def overrides(self, key: str) -> bool:
        """Return whether `--set` replaces a key, a part of it or its section, so that the file's value is not used."""
        section = key.partition(".")[0]
        return any(sets_key(item, key) or _get_path(item) == section for item in self.list_values("--set"))

    def add(self, *words: str) -> RunCommand:
        """Return the command with further options."""
        return replace(self, arguments=(*self.arguments, *words))

    def with_setting(self, key: str, value: str) -> RunCommand:
        """Return the command with one `--set` in place of those of a key and its parts."""
        return self._remove("--set", lambda setting: sets_key(setting, key)).add("--set", f"{key}={value}")

    def with_option(self, option: str, value: str) -> RunCommand:
        """Return the command with this value of an option."""
        return self.without_option(option).add(option, value)

    def without_option(self, option: str) -> RunCommand:
        """Return the command without any occurrence of an option that has a value."""
        return self._remove(option, lambda _: True)

    def with_new_name(self) -> RunCommand:
        """Return the command with a `--name` that has no results on any engine."""
        names = (f"{derive_name(Path(self.arguments[0]))}-{number}" for number in count(2))
        return self.with_option("--name", next(filter(self._is_unused, names)))

    def _is_unused(self, name: str) -> bool:
        directories = [name, *(f"{name}-{engine}" for engine in ENGINES)]
        return not any((self.results / directory).exists() for directory in directories)

    def _remove(self, option: str, matches: Callable[[str], bool]) -> RunCommand:
        kept: list[str] = []
        for word in self.arguments:
            if kept[-1:] == [option] and matches(word):
                kept.pop()
            else:
                kept.append(word)
        return replace(self, arguments=tuple(kept))


def sets_key(setting: str, key: str) -> bool:
    """Return whether the value of a `--set` option changes a key or a part of it."""
    path = _get_path(setting)
    return path == key or path.startswith(f"{key}.")


def _get_path(setting: str) -> str:
    return setting.partition("=")[0].strip()


def shorten_path(path: Path) -> str:
    """Make a path in the working directory relative, so that a saved notebook names no directory of its machine."""
    if path.is_relative_to(Path.cwd()):
        return str(path.relative_to(Path.cwd()))
    return str(path)


def align_actions(rows: Sequence[tuple[str, str]]) -> str:
    """Format pairs of a goal and its action as two indented columns."""
    width = max(len(goal) for goal, _ in rows)
    return "\n".join(f"  {goal:{width}}  {action}" for goal, action in rows)
