"""The experiments in a file: one, or one for each combination of its matrix."""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from dataclasses import dataclass, field
from functools import cached_property
from pathlib import Path

from testbed.spec.catalogue import Catalogue
from testbed.spec.expand import expand, with_engine
from testbed.spec.experiment import Experiment, experiment_of
from testbed.spec.matrix import cells
from testbed.spec.parsing.diagnostics import Fault, refuse_if_any
from testbed.spec.parsing.yaml_loader import Document, read
from testbed.spec.run import RunSpec


@dataclass(frozen=True)
class Part:
    """One experiment, and its values from the matrix: {"rate": "5 Mbit/s"}."""

    values: Mapping[str, str]
    experiment: Experiment


@dataclass(frozen=True)
class Sweep:
    """All experiments in a file."""

    name: str
    """of the folder with all results; each part of a matrix has a subfolder."""
    parts: tuple[Part, ...]
    trials: str = ""
    """of the folder with its trials of learning rates, which have their own engine, whatever runs the rest."""
    arguments: tuple[str, ...] = field(default=(), compare=False)
    """The file and engine as arguments of `testbed run`; empty if the experiment was not read from a file."""
    estimate_scaling: bool = field(default=True, compare=False)
    """Whether to estimate the error of `workload.scale`; False for preliminary runs whose times are not reported."""

    @property
    def first(self) -> Experiment:
        """The first experiment; what the matrix does not vary is the same in all, but for who goes on after trials."""
        return self.parts[0].experiment

    @property
    def swept(self) -> bool:
        """Whether the file has a matrix."""
        return bool(self.parts[0].values)

    @cached_property
    def runs(self) -> list[RunSpec]:
        """The runs of all parts."""
        return [run for part in self.parts for run in expand(part.experiment)]


def load_sweep(
    path: Path, catalogue: Catalogue, networks: Iterable[Path] = (), engine: str | None = None
) -> Sweep:  # fmt: skip
    """Read all experiments of a file, for `engine` if it is given; SpecError lists everything wrong with a part."""
    return sweep_of(read(path), path, catalogue, networks, engine)


def sweep_of(
    document: Document, path: Path, catalogue: Catalogue, networks: Iterable[Path] = (), engine: str | None = None
) -> Sweep:
    """As `load_sweep`, from the document of the file at `path`."""
    parts, trials = [], ""
    for cell in cells(document):
        original = experiment_of(cell.document, path, catalogue, networks)
        trials, experiment = original.name, with_engine(original, engine)
        _refuse_untunable(experiment, cell.document)
        name = f"{experiment.name}/{cell.name}" if cell.values else experiment.name
        parts.append(Part(cell.values, experiment.model_copy(update={"name": name})))
    return Sweep(parts[0].experiment.name.partition("/")[0], tuple(parts), trials)


def _refuse_untunable(experiment: Experiment, document: Document) -> None:
    """SpecError if an algorithm has a learning rate of its own, which would replace that of every trial."""
    fault = 'has a learning rate of its own, which "tune" is to find; remove one of the two.'
    own = [number for number, choice in enumerate(experiment.algorithms) if choice.lr is not None]
    places = [("algorithms", number) for number in own if experiment.tune is not None]
    refuse_if_any([Fault(document.file, document.line(place), place, fault) for place in places], document.file)
