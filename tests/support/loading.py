"""Reading of experiment files that have no matrix."""

from pathlib import Path

from testbed.runner.loading import read_experiment, require_single
from testbed.spec.loader.experiment import Experiment
from testbed.spec.run import RunSpec


def read_single(file: Path, engine: str | None = None) -> tuple[Experiment, list[RunSpec]]:
    """Return the experiment of a file, and its runs."""
    return require_single(read_experiment(file, engine), file)
