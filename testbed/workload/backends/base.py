"""A model with its loss, as the objective uses it."""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from typing import Any, Protocol

from testbed.api import Vector
from testbed.spec.run import RunSpec
from testbed.workload.backends.numpy_lenet import LeNet
from testbed.workload.backends.numpy_lenet import has_formula as lenet_has_formula
from testbed.workload.backends.numpy_mlp import HIDDEN, DenseNet
from testbed.workload.datasets.base import Array, Source
from testbed.workload.datasets.registry import source


class Net(Protocol):
    """A model that is given as one flat vector. Inputs are numbers, a row for each sample."""

    initial: Vector

    def gradient(self, model: Vector, inputs: Array, labels: Array) -> tuple[Vector, float]:
        """The mean gradient, which may be changed and is valid until the next call, and the mean loss."""
        ...

    def scores(
        self, model: Vector, inputs: Array, labels: Array, statistics: Sequence[Any] = ()
    ) -> tuple[Array, Array]:
        """The loss of each sample, and its hit: 1 if its class is predicted, for text the share of its characters.

        `statistics` are what `recalibrate` returned for this model.
        """
        ...

    def recalibrate(self, model: Vector, batches: Iterable[Array]) -> list[Any]:
        """Compute the statistics that the model needs to be evaluated, if any, from batches of inputs."""
        ...


def make_net(model: str, data: Source, seed: int, device: str) -> Net:
    """Build a model with its initial weights."""
    if _has_formula(model, data, device):
        return LeNet(data, seed) if model == "lenet" else DenseNet(model, data, seed)
    from testbed.workload.backends.pytorch import TorchNet

    return TorchNet(model, data, seed, device)


def slow_imports(runs: Iterable[RunSpec]) -> list[str]:
    """Return the modules that models of these runs need and that take seconds to import.

    Processes that compute are forked from one that has them already.
    """
    with_torch = any(not _has_formula(run.workload.model, source(run.workload.data), run.torch.device) for run in runs)
    return ["testbed.workload.backends.pytorch"] if with_torch else []


def _has_formula(model: str, data: Source, device: str) -> bool:
    return device == "cpu" and (model in HIDDEN or (model == "lenet" and lenet_has_formula(data)))
