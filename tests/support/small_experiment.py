"""A minimal experiment file and algorithm catalogue for tests of the parser."""

from collections.abc import Iterable
from dataclasses import dataclass
from pathlib import Path
from typing import Annotated

import pytest
from annotated_types import Ge, Gt, Le

from testbed.cli import main
from testbed.spec.catalogue import AlgorithmSchema, Catalogue
from testbed.spec.loader.document import parse_experiment
from testbed.spec.loader.experiment import Experiment
from testbed.spec.parsing.diagnostics import SpecError
from testbed.spec.parsing.yaml_loader import read_yaml

ROOT = Path(__file__).parents[2]


@dataclass(frozen=True)
class AveragingHyper:
    local_steps: Annotated[int, Ge(0)] = 10
    fraction: Annotated[float, Gt(0), Le(1)] = 1.0
    groups: tuple[int, ...] = ()
    patience: float | None = None
    warm: bool = False

    def __post_init__(self) -> None:
        if self.local_steps == 13:
            raise ValueError("13 local steps bring bad luck")


@dataclass(frozen=True)
class EmptyHyper:
    pass


CATALOGUE = Catalogue(
    algorithms={
        "ssgd": AlgorithmSchema(EmptyHyper, ("server",)),
        "fedavg": AlgorithmSchema(AveragingHyper, ("server",)),
        "gossip": AlgorithmSchema(AveragingHyper, ("monitor",)),
    },
    datasets=("digits", "fashion-mnist"),
    models=("mlp", "softmax", "lenet"),
)

FILE = """\
network:
  preset: star
  workers: 2
  links: {bandwidth: 10 Mbit/s, delay: 10 ms}
workload: {data: digits, model: mlp, batch_size: 32, lr: 0.1}
compute: {step: 40 ms}
algorithms: [ssgd]
seeds: [1]
horizon: {time: 60 s, evaluate_every: 2 s, target: 80%}
"""


def load_experiment(path: Path, catalogue: Catalogue, networks: Iterable[Path] = ()) -> Experiment:
    return parse_experiment(read_yaml(path), path, catalogue, networks)


def load(directory: Path, text: str = FILE) -> Experiment:
    path = directory / "small.yaml"
    path.write_text(text, encoding="utf-8")
    return load_experiment(path, CATALOGUE, [ROOT / "topologies"])


def run_invalid_experiment(
    directory: Path, text: str, monkeypatch: pytest.MonkeyPatch
) -> tuple[Path, Path, pytest.ExceptionInfo[SystemExit]]:
    """Run `testbed run` on an invalid experiment, and return the file, the results directory and the exception info."""
    file, results = directory / "small.yaml", directory / "results"
    file.write_text(text)
    monkeypatch.setattr("sys.argv", ["testbed", "run", str(file), "--results", str(results), "--engine", "sim"])
    with pytest.raises(SystemExit) as excinfo:
        main()
    return file, results, excinfo


def collect_diagnostics(directory: Path, text: str) -> list[str]:
    with pytest.raises(SpecError) as excinfo:
        load(directory, text)
    return [str(diagnostic).removeprefix(f"{directory}/") for diagnostic in excinfo.value.diagnostics]
