"""The interface through which a PyTorch model is trained and scored: from a batch to a loss and predictions.

`UserStep` calls the function that `workload.training_step` names, and `InferredStep` stands in if there is none.
"""

from __future__ import annotations

import warnings
from abc import ABC, abstractmethod
from collections.abc import Callable, Iterable, Sequence
from contextlib import AbstractContextManager, suppress
from dataclasses import dataclass, replace
from typing import Any, TypeAlias

import torch
from torch import nn

from testbed.spec.metric import CLASSIFICATION_METRICS
from testbed.spec.run import IGNORE_INDEX
from testbed.usercode.errors import UserCodeError, format_call_error
from testbed.workload.backends.buffers import Buffers
from testbed.workload.backends.criterion import Prediction, Task
from testbed.workload.backends.cross_entropy import CrossEntropyCall, Lineage, read_calls, record_cross_entropy
from testbed.workload.backends.observation import (
    NUM_TRIALS,
    REGRESSION_LOSSES,
    LabelTracker,
    copy_batch,
    have_equal_values,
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

    def __init__(self, module: nn.Module, info: DatasetInfo, device: str, ignore_index: int = IGNORE_INDEX) -> None:
        self.module = module
        self.info = info
        self.device = device
        self.ignore_index = ignore_index
        self.read_second_sample: Callable[[], Batch] | None = None
        """Function that returns a batch of another size than the sample, to confirm what shapes suggest."""
        self.conversion = ""
        """Description of a change to the model's precision, which may explain a failure."""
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
        self.rescorings: list[str] = []
        """What versions that did not observe the arguments of the loss did wrong with it."""
        self.warnings: list[str] = []
        self.notes: list[str] = []
        self.scored_calls: slice | None = None
        """Calls of cross-entropy in an evaluation whose arguments are taken from the predictions and the targets."""
        self.mixes_samples = False
        """Whether those arguments cannot be attributed to the samples of a batch."""

    @property
    def is_explicit(self) -> bool:
        """Whether the user's code takes a whole batch and returns its loss."""
        return False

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
        """Pair the predictions with the targets by their shapes, or return None if no built-in metric applies."""

    @abstractmethod
    def attribute_errors(self) -> AbstractContextManager[None]:
        """Return a context that converts errors to messages that point to the user's code."""

    def format_failure(self, name: str, action: str, error: BaseException) -> str:
        """Describe an error in the user's code, and how the testbed's call may differ from the user's own."""
        if self.module.training:
            message = format_call_error(name, action, error)
        else:
            message = format_call_error(name, f"{action} in evaluation mode", error)
            message += "; it worked in training mode, so test model.training if the two differ"
        if self.conversion and any(word in str(error) for word in ("BFloat16", "Half", "float16")):
            message += f"; {self.conversion}, so remove the casts to half precision or use torch.autocast"
        return message

    def observe_cross_entropy(self, sample: Batch) -> None:
        """Find the call of cross-entropy, if any, that scores the predictions in the current mode."""
        try:
            lineage, result, calls = self._trace(copy_batch(sample))
            if not calls and self.read_second_sample:  # the loss may skip a batch without labels
                lineage, result, calls = self._trace(self.read_second_sample())
        except UserCodeError:  # an evaluation reports its own errors
            return
        matches = [
            index
            for index, call in enumerate(calls)
            if lineage.is_taken_from(call.scores, result.predictions)
            and lineage.is_taken_from(call.targets, result.targets)
        ]
        if not matches or self.info.task == "regression":
            return
        if len(matches) > 1:
            self._observe_several_calls(result, [calls[index] for index in matches], len(matches) == len(calls))
            return
        self.scored_calls = slice(matches[0], None, len(calls))  # a larger batch may be processed in chunks
        self.mixes_samples = lineage.mixes_rows(calls[matches[0]].targets)
        self.task = Task.MULTI_CLASS
        self.metrics = ("accuracy", *CLASSIFICATION_METRICS)
        self.multi_label = False
        self.num_rows = self.num_rows or _count_rows(result.targets)

    def _observe_several_calls(self, result: StepResult, calls: list[CrossEntropyCall], are_all: bool) -> None:
        """Check the pairing by shape against a loss that calls cross-entropy per sample, position, chunk or term."""
        aligned = self.try_align(result)
        if aligned is None or aligned.task is not Task.MULTI_CLASS or aligned.probabilities is not None:
            return
        if any(call.rows.shape[1] != aligned.logits.shape[-1] for call in calls):  # each scores some of the classes
            return
        groups = [calls, *([call] for call in calls)]
        if any(aligned.has_same_outcomes(read_calls(group, 1, self.ignore_index)) for group in groups):
            return
        if are_all and sum(call.targets.numel() for call in calls) <= result.targets.numel():
            self.scored_calls = slice(None)
            self.mixes_samples = True
        else:
            problem = "the loss calls cross_entropy several times, and pairs outputs and labels unlike the metrics"
            self.warnings.append(f"{problem}; return the predictions and their labels from workload.training_step")

    def _trace(self, batch: Batch) -> tuple[Lineage, StepResult, list[CrossEntropyCall]]:
        with Lineage() as lineage, record_cross_entropy() as calls, warnings.catch_warnings(action="ignore"):
            result = self.run(*batch)
            self.compute_loss(result)
        return lineage, result, calls

    def read_prediction(self, result: StepResult, calls: Sequence[CrossEntropyCall]) -> Prediction | None:
        """Return what is scored, given the calls of cross-entropy that computed the loss."""
        if len(calls) == 1 and self.task is not Task.REGRESSION and have_equal_values(calls[0].targets, result.targets):
            is_ignored = (calls[0].weights == 0).reshape(result.targets.shape)
            if is_ignored.any():
                result = replace(result, targets=result.targets.long().masked_fill(is_ignored, self.ignore_index))
        if self.scored_calls is None:
            return self.align(result)
        num_rows = _count_rows(result.targets)
        if not (scored := calls[self.scored_calls]):  # the loss skips a batch without labels
            scored = [CrossEntropyCall(torch.zeros(0, 1), torch.zeros(0), None, 0, self.ignore_index)]
        seen = read_calls(scored, num_rows, self.ignore_index)
        aligned = self.try_align(result)
        if aligned is None:
            return replace(seen, positive_class=self.info.positive_class)
        if aligned.probabilities is None and aligned.has_same_outcomes(seen):
            return aligned.reshape_rows(num_rows)  # it has the scale of the outputs, and the sample of each
        return replace(seen, positive_class=aligned.positive_class)

    def try_align(self, result: StepResult) -> Prediction | None:
        """Like `align`, but return None if the predictions do not fit the targets."""
        with suppress(UserCodeError, RuntimeError):
            return self.align(result)
        return None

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


def _count_rows(targets: torch.Tensor) -> int:
    return max(1, len(targets)) if targets.ndim else 1
