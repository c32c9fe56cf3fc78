"""The names that an experiment file may use. The caller provides them, so that this imports no algorithm or data."""

from __future__ import annotations

from collections.abc import Callable, Collection, Mapping
from dataclasses import dataclass
from pathlib import Path
from typing import TYPE_CHECKING, cast

from testbed.spec.run import AlgorithmChoice, Partition

if TYPE_CHECKING:  # the guest imports this module too, and pydantic is slow to import there
    from pydantic import ValidationInfo


@dataclass(frozen=True)
class KnownAlgorithm:
    """What is needed to check a file's use of an algorithm."""

    hyper: type
    """The frozen dataclass of its hyper-parameters, with limits as `typing.Annotated` metadata."""
    roles: tuple[str, ...] = ()
    """Roles other than `worker`. If `server` is one, the network needs a server."""


def is_path(name: str) -> bool:
    """Whether an algorithm is given by its file, not by its name in `algorithms/`."""
    return name.endswith(".py") or "/" in name


def _no_user_files(path: Path) -> KnownAlgorithm:
    raise ValueError(f"{path}: only the project's own algorithms can be used here")


@dataclass(frozen=True)
class Catalogue:
    """Every known name, and how to load an algorithm from a file outside the project.

    The `..._fault` functions return an empty string if nothing is wrong.
    """

    algorithms: Mapping[str, KnownAlgorithm]
    data: Collection[str]
    models: Collection[str]
    partition_fault: Callable[[str, Partition, int, int], str] = lambda data, partition, holders, crowd: ""
    """Why a data set cannot be split this way among so many workers, or sites of up to `crowd` workers; the remedy."""
    data_fault: Callable[[str], str] = lambda data: ""
    """What is wrong with a user-defined function that should return a data set."""
    model_fault: Callable[[str, str, int], str] = lambda model, data, batch: ""
    """Why a model cannot be trained on a data set with mini-batches of that size, and the remedy."""
    metric_fault: Callable[[str, str], str] = lambda data, metric: ""
    """Why a metric does not exist for models on a data set, and the remedy."""
    model_bytes: Callable[[str, str], int] = lambda model, data: 0
    """Bytes of a model's parameters for a data set; if none is named, for the one it is usually trained on."""
    load: Callable[[Path], KnownAlgorithm] = _no_user_files
    """Load the algorithm in the file at an absolute path; ValueError says what is wrong with it and what to do."""
    model_shapes: Callable[[str], tuple[tuple[int, ...], ...]] = lambda model: ()
    """Returns the tensor shapes of a built-in model for the dataset that it is usually trained on."""

    def known(self, choice: AlgorithmChoice) -> KnownAlgorithm:
        """The algorithm behind a choice that was read from a file."""
        return self.load(Path(choice.file)) if choice.file else self.algorithms[choice.name]


@dataclass(frozen=True)
class Context:
    """What validators need besides the file's text."""

    catalogue: Catalogue
    networks: tuple[Path, ...] = ()
    """Folders that are searched for a network given by name."""
    folder: Path = Path()
    """The file's folder; paths in the file are relative to it."""

    @staticmethod
    def of(info: ValidationInfo) -> Context:
        """The context of a running validation."""
        return cast(Context, info.context)
