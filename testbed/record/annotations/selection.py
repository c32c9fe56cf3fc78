"""The runs that outputs expect or leave out, in the `selection.json` of an experiment or a configuration.

A run is selected unless this file omits it, so a directory without the file has all its runs selected.
"""

from collections.abc import Iterable
from dataclasses import dataclass, field
from functools import partial
from pathlib import Path

from testbed.listing import format_count
from testbed.record.json_file import read_optional, write_optional
from testbed.spec.caveat import Caveat
from testbed.spec.serialisation import deserialise

FILE = "selection.json"


@dataclass(frozen=True)
class FileSelection:
    """What one of the files that share an experiment's name has selected."""

    sections: dict[str, str]
    """The digests of the file at that time."""
    runs: tuple[str, ...]
    """The directories of its runs, relative to the experiment's."""


@dataclass(frozen=True)
class Selection:
    """The selection of the runs in one directory."""

    omitted: dict[str, tuple[int, ...]] = field(default_factory=dict)
    """Seeds by label that are neither compared nor reported as missing."""
    has_fixed_seeds: bool = False
    """Whether the selected seeds were fixed in advance, although `seeds: auto` may have chosen others."""
    axis_values: dict[str, str] = field(default_factory=dict)
    """The axis values of a configuration, which the name of its directory abbreviates."""
    sections: dict[str, str] | None = None
    """In the top directory, the digests of the file that made the selection; empty if there was no file."""
    files: dict[str, FileSelection] | None = field(default=None, metadata={"omit_default": True})
    """In the top directory, each file that has selected runs, by its relative path."""
    planned: dict[str, tuple[int, ...]] | None = field(default=None, metadata={"omit_default": True})
    """Seeds by label that the latest command was to run. They are reported as missing until they have finished."""
    listed: tuple[str, ...] = field(default=(), metadata={"omit_default": True})
    """The relative directories of the file's runs, including those that `--only` or `--set` has left out.

    The top directory has those of the configurations that have no directory.
    """

    @property
    def omitted_runs(self) -> set[tuple[str, int]]:
        """The label and seed of each omitted run."""
        return {(label, seed) for label, seeds in self.omitted.items() for seed in seeds}

    @property
    def planned_runs(self) -> set[tuple[str, int]]:
        """The label and seed of each planned run."""
        return {(label, seed) for label, seeds in (self.planned or {}).items() for seed in seeds}


def write_selection(directory: Path, selection: Selection) -> None:
    """Store the selection of a directory."""
    write_optional(directory / FILE, selection, default=Selection())


def read_selection(directory: Path) -> Selection:
    """Read the selection of a directory.

    Raises:
        UserError: If the file is corrupt or incompatible.
    """
    return read_optional(directory / FILE, partial(deserialise, Selection), default=Selection())


def list_config_dirs(root: Path) -> list[Path]:
    """Return the directories of the stored configurations of a sweep."""
    return [path for path in sorted(root.glob("*=*")) if any(path.glob("*/seed=*"))]


def list_planned_dirs(root: Path) -> list[Path]:
    """Return the directories of a sweep's configurations, including those in which no run has started."""
    return sorted({*list_config_dirs(root), *(path.parent for path in root.glob(f"*=*/{FILE}"))})


def describe_omitted(root: Path, compared: Iterable[Path | str]) -> tuple[Caveat, ...]:
    """Return a note that counts the finished runs of an experiment or sweep that are not among `compared`, if any."""
    markers = [*root.glob("*/seed=*/DONE"), *root.glob("*=*/*/seed=*/DONE")]
    omitted = {marker.parent for marker in markers} - set(map(Path, compared))
    if not omitted:
        return ()
    text = f"This comparison omits {format_count(len(omitted), 'stored run')}"
    return (Caveat("selection", "note", text, action="testbed.load(..., all_runs=True) compares all"),)
