"""Loading of an experiment file's network and programs for `testbed exec`, which stores no results."""

from __future__ import annotations

from dataclasses import replace
from pathlib import Path
from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from testbed.spec.run import AlgorithmConfig, RunSpec

PLACEHOLDER_SECTIONS = {"horizon": {"time": "1 min", "target": "80%"}, "programs": ["true"]}
"""Placeholders for required sections that do not affect the network."""
LONG_HORIZON = {"horizon": {"time": "1000 h", "target": "80%"}}
"""Placeholder for files with failures, which must precede the horizon. `--time` sets the actual limit."""


def read_programs(file: Path) -> tuple[RunSpec, list[AlgorithmConfig]]:
    """Return a run on the file's network, and the file's program groups. Only `network` is required."""
    from testbed.runner.loading import read_document, require_single, warn_about_ignored_settings
    from testbed.spec.parsing.yaml_loader import read_yaml

    document = read_yaml(file)
    sections = document.value if isinstance(document.value, dict) else {}
    if sections:
        relevant = {key: value for key, value in sections.items() if key != "algorithms"}
        horizon = LONG_HORIZON if "failures" in sections else {}
        document = replace(document, value={**PLACEHOLDER_SECTIONS, **horizon, **relevant})
    sweep = read_document(document, file, "virtual")
    experiment, (run, *_) = require_single(sweep, file)
    warn_about_ignored_settings(sweep)
    return run, [*experiment.algorithms] if "programs" in sections else []
