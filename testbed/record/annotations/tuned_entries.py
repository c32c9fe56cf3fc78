"""The labels of the entries with `tuned: true`, stored in an experiment's `tuned.json`.

The key affects only the caveats, so it is not stored with the runs.
"""

from collections.abc import Iterable
from dataclasses import replace
from pathlib import Path

from testbed.record.json_file import read_optional, write_optional
from testbed.spec.run import AlgorithmConfig, RunSpec

FILE = "tuned.json"


def write_tuned_entries(root: Path, entries: Iterable[AlgorithmConfig]) -> None:
    """Update the statements of some entries in an experiment directory, and keep those of the others."""
    labels = _read_labels(root)
    for entry in entries:
        if entry.is_tuned:
            labels.add(entry.label)
        else:
            labels.discard(entry.label)
    write_optional(root / FILE, labels, default=set())


def mark_tuned_entries(root: Path, specs: dict[tuple[str, int], RunSpec]) -> dict[tuple[str, int], RunSpec]:
    """Return the specs of an experiment's runs with the stored statements."""
    labels = _read_labels(root)
    marked = dict(specs)
    for key, run in specs.items():
        if run.algorithm.label in labels:
            marked[key] = replace(run, algorithm=replace(run.algorithm, is_tuned=True))
    return marked


def _read_labels(root: Path) -> set[str]:
    return read_optional(root / FILE, set[str], default=set())
