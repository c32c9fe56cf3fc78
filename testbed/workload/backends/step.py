"""The interface through which a PyTorch model is trained and scored: from a batch to a loss and predictions.

`UserStep` calls the function that `workload.training_step` names, and `InferredStep` stands in if there is none.
"""

from __future__ import annotations

from abc import ABC, abstractmethod
from collections.abc import Iterable
from contextlib import AbstractContextManager, suppress
from dataclasses import dataclass
from typing import Any, TypeAlias

import torch
from torch import nn

from testbed.usercode.errors import UserCodeError
from testbed.workload.backends.buffers import Buffers
from testbed.workload.backends.criterion import Prediction, Task
from testbed.workload.backends.observation import (
    NUM_TRIALS,
    REGRESSION_LOSSES,
    LabelTracker,
    copy_batch,
    is_regression_loss,
    observe_activation,
    perturb_parameters,
)
from testbed.workload.datasets.base import DatasetInfo

Batch: TypeAlias = tuple[Any, Any]
"""The inputs and the labels that a `BatchReader` returns."""


@dataclass(frozen=True)
class StepResult:
    """Result of running a model on a batch."""

    output: Any
    """What the user's code returned."""
    predictions: Any
    targets: Any
    loss: torch.Tensor | None = None
    """Loss, if that code computed it."""


class Step(ABC):
    """A way to obtain the loss, the predictions and the targets of a batch."""

    def __init__(self, module: nn.Module, info: DatasetInfo, device: str) -> None:
        self.module = module
        self.info = info
        self.device = device
        self.task: Task | None = None
        """Task of the sample batch, or None if its predictions do not correspond to its targets."""
        self.metrics: tuple[str, ...] = ()
        """Built-in metrics that are defined for the predictions."""
        self.multi_label = False
        """Whether metrics are averaged over the columns of the targets."""
        self.scores_labels = True
        """Whether the targets are the labels that the dataset's metadata describes."""
        self.num_rows = 0
        """Number of rows in the targets of the sample batch, or 0 if they are not scored."""
        self.corrects_auc = False
        """Whether versions that did not check a model's outputs were wrong only in the AUC."""
        self.corrections: list[str] = []
        """What versions that did not check a model's outputs did wrong with this one."""

    @property
    def is_built_in(self) -> bool:
        """Whether the loss is a mean over the elements of a `Prediction`."""
        return False

    @abstractmethod
    def start(self, sample: Batch) -> StepResult:
        """Run the first batch, which initialises lazy modules."""

    @abstractmethod
    def calibrate(self, sample: Batch, first: StepResult, buffers: Buffers, further: Iterable[Batch]) -> None:
        """Determine how predictions are scored, given the result of `start`. `further` is read only if necessary."""

    @abstractmethod
    def run(self, inputs: Any, labels: Any) -> StepResult:
        """Run the model on a batch."""

    @abstractmethod
    def compute_loss(self, result: StepResult) -> torch.Tensor:
        """Return the mean loss of a batch."""

    @abstractmethod
    def align(self, result: StepResult) -> Prediction | None:
        """Return the predictions in the form in which they are scored, or None if no built-in metric applies."""

    @abstractmethod
    def attribute_errors(self) -> AbstractContextManager[None]:
        """Return a context that converts errors to messages that point to the user's code."""

    def run_copy(self, sample: Batch) -> StepResult:
        """Run the model on a batch that is needed again."""
        return self.run(*copy_batch(sample))

    def run_traced(self, sample: Batch) -> StepResult:
        """Like `run_copy`, with gradients unless the user's code fails with them."""
        with suppress(UserCodeError), torch.enable_grad():
            return self.run_copy(sample)
        return self.run_copy(sample)

    def observe_activation(self, sample: Batch, result: StepResult, class_axis: int = 0) -> str:
        """Return "sigmoid" or "softmax" if the predictions are probabilities, otherwise an empty string."""
        outputs = result.predictions
        return observe_activation(self.module, outputs, lambda: self.run_copy(sample).predictions, class_axis)

    def observe_loss(self, sample: Batch) -> str:
        """Return what the loss takes one output per target for: "probabilities", "labels", or else an empty string."""
        with LabelTracker() as tracker:
            result = self.run_copy(sample)
            self.compute_loss(result)
        names = tracker.list_losses_of(result.predictions)
        if "binary_cross_entropy" in names:
            return "probabilities"
        if any("entropy" in name for name, _ in tracker.losses):
            return ""
        return "labels" if names & REGRESSION_LOSSES or self._has_regression_loss(sample) else ""

    def _has_regression_loss(self, sample: Batch) -> bool:
        """Return whether the loss is a squared or absolute error everywhere, as a hinge loss is only on one side."""
        for seed in range(NUM_TRIALS):
            try:
                with perturb_parameters(self.module, seed):
                    result = self.run_copy(sample)
                    loss = self.compute_loss(result)
            except UserCodeError:  # the model may overflow
                return False
            if not is_regression_loss(loss, result.predictions, result.targets):
                return False
        return True
