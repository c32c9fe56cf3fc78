"""References to user code: `file.py`, `file.py:name` or `package.module:name`."""

from dataclasses import dataclass
from pathlib import Path

from testbed.usercode.search import find_module_files, find_referenced_package

USER_FILE_SUFFIXES = (".py", ".txt")
"""File suffixes allowed in a reference. `corpus.txt:characters` is a text file used as a dataset."""


@dataclass(frozen=True)
class Reference:
    """A parsed reference. A table or a built-in name has neither a file nor a module."""

    file: Path | None = None
    module: str = ""
    name: str = ""
    """Name of a function in the file or module; empty for a whole file."""

    @classmethod
    def parse(cls, text: str) -> Reference:
        """Parse a reference as it is stored in a run's spec."""
        if text.endswith(".py"):
            return cls(file=Path(text))
        source, _, name = text.rpartition(":")
        if source.endswith(".py") or text.endswith(".txt:characters"):
            return cls(file=Path(source), name=name)
        if "/" in source:
            return cls(name=name)
        return cls(module=source, name=name)

    @property
    def source(self) -> str:
        """The file or the module, as written."""
        return str(self.file or self.module)

    def find_file(self) -> Path | None:
        """Return the file that defines the reference, without importing anything. It may not exist."""
        if not self.module:
            return self.file
        package = find_referenced_package(self.module)
        if package is None:
            return None
        return find_module_files(self.module, package).get(self.module)

    def list_package_files(self) -> list[Path]:
        """Return the defining file and then, for a module, the other Python files of its top-level package."""
        file = self.find_file()
        if file is None:
            return []
        others: set[Path] = set()
        if self.module and (package := find_referenced_package(self.module)):
            for directory in package.submodule_search_locations or ():
                others.update(Path(directory).rglob("*.py"))
        return [file, *sorted(others - {file})]
