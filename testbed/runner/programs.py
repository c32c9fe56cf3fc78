"""The network and the programs of an experiment file, for a trial that writes nothing."""

from __future__ import annotations

from dataclasses import replace
from pathlib import Path
from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from testbed.spec.run import AlgorithmChoice, RunSpec

NOT_NEEDED = {"horizon": {"time": "1 min", "target": "80 %"}, "programs": ["true"]}
"""What an experiment must have, but its network does not need; any valid sections will do."""


def read_programs(file: Path) -> tuple[RunSpec, list[AlgorithmChoice]]:
    """Return a run on the network of an experiment file, and its programs: each entry has those that run together.

    The file may lack every section but `network`.
    """
    from testbed.runner.loading import only_one, read_document, warn_about_ignored_settings
    from testbed.spec.parsing.yaml_loader import read

    document = read(file)
    written = document.value if isinstance(document.value, dict) else {}
    if written:
        needed = {key: value for key, value in written.items() if key != "algorithms"}
        document = replace(document, value={**NOT_NEEDED, **needed})
    sweep = read_document(document, file, "virtual")
    experiment, (run, *_) = only_one(sweep, file)
    warn_about_ignored_settings(sweep)
    return run, [*experiment.algorithms] if "programs" in written else []
