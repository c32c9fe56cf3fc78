"""The names of the built-in experiments. This module must not import NumPy."""

import os
from pathlib import Path

from testbed.paths import EXPERIMENTS


def find_builtin_experiment(file: Path) -> Path | None:
    """Return the built-in experiment that "default" or "experiments/default.yaml" means, unless a local file may."""
    if os.path.isfile(file) or not file.name:
        return None
    if file.parts[0] == "experiments" and len(file.parts) > 1 and not os.path.exists("experiments"):
        path = EXPERIMENTS.joinpath(*file.parts[1:])
    elif len(file.parts) == 1 and not any(os.path.exists(f"{file}{suffix}") for suffix in (".yaml", ".yml")):
        path = EXPERIMENTS / f"{file}.yaml"
    else:
        return None
    return path if os.path.isfile(path) else None
