"""The display names of an experiment's algorithms, stored in its `display_names.json`.

They affect only the outputs, so they are not stored with the runs.
"""

import json
from collections.abc import Iterable
from dataclasses import replace
from pathlib import Path

from testbed.record.json_file import read_json
from testbed.spec.run import AlgorithmConfig, RunSpec
from testbed.system.atomic_write import write_atomically

FILE = "display_names.json"


def write_display_names(root: Path, entries: Iterable[AlgorithmConfig]) -> None:
    """Update the names of some entries in an experiment directory, and keep those of the others."""
    stored = read_json(root / FILE)
    names = stored | {entry.label: entry.display_name for entry in entries}
    names = {label: name for label, name in names.items() if name}
    if not names:
        (root / FILE).unlink(missing_ok=True)
    elif names != stored:
        write_atomically(root / FILE, json.dumps(names, indent=1) + "\n")


def add_display_names(root: Path, specs: dict[tuple[str, int], RunSpec]) -> dict[tuple[str, int], RunSpec]:
    """Return the specs of an experiment's runs with the stored names."""
    names = read_json(root / FILE)
    named = dict(specs)
    for key, run in specs.items():
        if isinstance(name := names.get(run.algorithm.label), str):
            named[key] = replace(run, algorithm=replace(run.algorithm, display_name=name))
    return named
