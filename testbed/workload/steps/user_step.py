"""The step that `workload.training_step` names: `function(model, batch)` returns the loss, predictions and targets."""

import copy
from collections.abc import Callable, Iterable, Iterator, Mapping
from contextlib import contextmanager
from itertools import chain
from typing import Any

import torch
from torch import nn

from testbed.spec.metric import CLASSIFICATION_METRICS, REGRESSION_METRICS
from testbed.usercode.errors import UserCodeError, describe_type
from testbed.usercode.loader import load_function
from testbed.workload.datasets.base import DatasetInfo
from testbed.workload.datasets.labels import SUM_TOLERANCE
from testbed.workload.steps.buffers import Buffers
from testbed.workload.steps.calling import to_device
from testbed.workload.steps.criterion import EPSILON, OutputError, Prediction, Task
from testbed.workload.steps.observation import have_equal_values
from testbed.workload.steps.step import Batch, Step, StepResult


class StepError(UserCodeError):
    """Raised when a training step fails or returns something unusable."""


class UserStep(Step):
    """Step that calls the user's function.

    Unless `workload.task` is set, the predictions and targets of some training samples decide how it is scored:

    * A score per class, with class indices or one-hot vectors: classification.
    * Integers or Booleans, with classes in the same shape: classification, without `auc`.
    * Logits or probabilities, with binary targets in the same shape: binary or multi-label classification.
    * Floats, with other numbers in the same shape: regression.

    If the function fails on a batch of one test sample, it receives that sample twice.
    """

    def __init__(
        self, name: str, module: nn.Module, info: DatasetInfo, ignore_index: int, device: str,
        function: Callable[..., Any] | None = None,
    ) -> None:  # fmt: skip
        super().__init__(module, info, device, ignore_index)
        self._name = name
        try:
            self._function = function or load_function(name)
        except UserCodeError as error:
            raise StepError(str(error)) from error
        self._class_axis = 0
        """Axis of the class scores in the predictions, or 0 if there is one prediction per target."""
        self._activation = ""
        self._threshold = 0.0
        self._is_aligned = False
        """Whether the shapes of the predictions and the targets correspond."""

    @property
    def is_explicit(self) -> bool:
        return True

    @contextmanager
    def attribute_errors(self) -> Iterator[None]:
        try:
            yield
        except OutputError as error:
            raise StepError(f"{self._name}: the step {error}") from None
        except UserCodeError:
            raise
        except (Exception, SystemExit) as error:
            raise StepError(self.format_failure(self._name, "running the step", error)) from error

    def run(self, inputs: Any, labels: Any) -> StepResult:
        batch = inputs if self.info.lazy else (inputs, labels)
        with self.attribute_errors():
            output = self._function(self.module, batch if self.device == "cpu" else _move(batch, self.device))
        items = (output, None, None) if isinstance(output, torch.Tensor) else output
        if not isinstance(items, (tuple, list)) or len(items) != 3:
            found = f"{len(items)} values" if isinstance(items, (tuple, list)) else describe_type(items)
            raise StepError(f'{self._name}: returns {found}; end it with "return loss, predictions, targets"')
        loss, predictions, targets = items
        if not isinstance(loss, torch.Tensor) or loss.numel() != 1:
            found = f"shape {tuple(loss.shape)}" if isinstance(loss, torch.Tensor) else describe_type(loss)
            hint = "return the mean loss as a tensor, then the predictions and the targets"
            raise StepError(f"{self._name}: returns {found} as its loss; {hint}")
        return StepResult(output, to_device(predictions, self.device), to_device(targets, self.device), loss.mean())

    def compute_loss(self, result: StepResult) -> torch.Tensor:
        assert result.loss is not None
        return result.loss

    def start(self, sample: Batch) -> StepResult:
        result = self.run_copy(sample)
        if not self.compute_loss(result).requires_grad:
            hint = "compute it with tensor operations, without argmax, item or detach"
            raise StepError(f"{self._name}: the loss does not depend on the trainable parameters; {hint}")
        return result

    def calibrate(self, sample: Batch, first: StepResult, buffers: Buffers, further: Iterable[Batch]) -> None:
        with buffers.evaluation_mode():
            self.observe_selection(sample)
        with buffers.evaluation_mode(), self.undo_selection():
            result = self.run_traced(sample)
            remaining = iter(further)
            batch = next(remaining, sample)  # the few targets of the sample may equal its labels by chance
            further = chain([batch], remaining)
            self.scores_labels = have_equal_values(self.run_copy(batch).targets, to_device(batch[1], self.device))
            predictions, targets = result.predictions, result.targets
            self.has_targets = targets is not None
            if not isinstance(predictions, torch.Tensor) or not isinstance(targets, torch.Tensor):
                return
            if targets.requires_grad and not predictions.requires_grad:
                problem = "the targets depend on the parameters, but the predictions do not"
                raise StepError(f'{self._name}: {problem}; use the order "return loss, predictions, targets"')
            self.num_rows = len(targets) if targets.ndim else 1
            if predictions.squeeze().shape != targets.squeeze().shape:
                self._class_axis = _find_class_axis(predictions, targets)
                is_classification = self._class_axis and self.info.task != "regression"
                self.task = Task.MULTI_CLASS if is_classification else None
            elif self.info.task == "regression":
                self.task = Task.REGRESSION
            else:
                self._calibrate_elementwise(sample, result, further)
            if self._class_axis:
                self._activation = self.observe_activation(sample, result, self._class_axis)
            self._is_aligned = self.task is not None
            self.observe_cross_entropy(sample)
            if self.scored_calls is None and self.task is Task.MULTI_CLASS:
                self.observe_shift(sample)
        if self.task is Task.REGRESSION:
            self.metrics = REGRESSION_METRICS
        elif self.task is not None:
            has_scores = predictions.is_floating_point()
            self.metrics = tuple(name for name in ("accuracy", *CLASSIFICATION_METRICS) if has_scores or name != "auc")

    def _calibrate_elementwise(self, sample: Batch, result: StepResult, further: Iterable[Batch]) -> None:
        """Find the task of predictions that have the shape of their targets, from the values of the latter."""
        batches = [result.targets]
        for batch in further:
            if not _is_binary(self._drop_ignored(batches[-1])):
                break
            batches.append(self.run_copy(batch).targets)
        values = torch.cat([self._drop_ignored(targets) for targets in batches])
        has_scores = result.predictions.is_floating_point()
        if not has_scores and not _is_binary(values):
            self.task = Task.MULTI_CLASS if _is_integral(values) else Task.REGRESSION
            return
        if not _is_binary(values) and not self.info.task:
            self.task = Task.REGRESSION
            return
        if has_scores and self.info.task != "multi_label":
            self._class_axis = _find_one_hot_axis(batches)
        if self._class_axis:
            self.task = Task.MULTI_CLASS
            return
        self.task = Task.BINARY
        self.multi_label = result.targets.ndim == 2 and result.targets.shape[1] > 1
        if not has_scores:
            return
        meaning = self.observe_loss(sample)
        self._activation = "sigmoid" if meaning == "probabilities" else self.observe_activation(sample, result)
        if meaning == "labels" and not (values < 0).any():
            self._threshold = 0.5

    def _drop_ignored(self, targets: torch.Tensor) -> torch.Tensor:
        values = targets.detach().flatten().float()
        return values[values != self.ignore_index]

    def align(self, result: StepResult) -> Prediction | None:
        if self.task is None or not self._is_aligned:
            return None
        predictions, targets = result.predictions.detach(), result.targets.detach()
        targets = targets.reshape(targets.shape or 1)
        if self._class_axis:
            prediction = self._align_scores(predictions, targets)
            return prediction.shift() if self.shifts_labels else prediction
        predictions = predictions.reshape(targets.shape)
        if self.task is Task.REGRESSION:
            return Prediction(self.task, predictions.float(), targets, torch.ones_like(targets, dtype=torch.bool))
        valid = targets.long() != self.ignore_index
        positive = self.info.positive_class
        if not predictions.is_floating_point():
            return Prediction(Task.MULTI_CLASS, predictions.long(), targets.long(), valid, positive_class=positive)
        if (targets[valid].float().abs() > 1).any():
            problem = "returns one number per target, but the targets are not all 0 or 1"
            hint = 'return a score per class or integer predictions, or set "task: regression"'
            raise StepError(f"{self._name}: {problem}; {hint}")
        logits = torch.logit(predictions.float(), EPSILON) if self._activation else predictions - self._threshold
        return Prediction(self.task, logits, (targets > 0.5).long(), valid, positive_class=positive)

    def _align_scores(self, scores: torch.Tensor, targets: torch.Tensor) -> Prediction:
        """Align a score per class with class indices or one-hot vectors."""
        if scores.shape == targets.shape:
            targets = targets.float().argmax(self._class_axis)
        logits = scores.movedim(self._class_axis, -1)
        if logits.ndim == 1:  # `squeeze` has removed the axis of a single sample
            logits = logits.unsqueeze(0)
        if self._activation == "softmax":
            logits = logits.clamp(min=EPSILON).log()
        targets = targets.long().reshape(logits.shape[:-1])
        valid = targets != self.ignore_index
        num_classes = logits.shape[-1]
        if len(invalid := targets[valid & ((targets < 0) | (targets >= num_classes))]):
            problem = f"returns scores for {num_classes} classes, but a target is {int(invalid[0])}"
            hint = f'number the classes from 0, or set "ignore_index: {int(invalid[0])}"'
            raise StepError(f"{self._name}: {problem}; {hint}")
        if (positive := self.info.positive_class) is not None and positive >= num_classes:
            raise StepError(f"{self._name}: returns no score for class {positive}; correct positive_class")
        return Prediction(Task.MULTI_CLASS, logits, targets, valid, positive_class=positive)


def _is_binary(values: torch.Tensor) -> bool:
    return bool(((values == 0) | (values == 1)).all() or (values.abs() == 1).all())


def _is_integral(values: torch.Tensor) -> bool:
    return bool((values == values.long()).all())


def _find_class_axis(scores: torch.Tensor, targets: torch.Tensor) -> int:
    """Return the axis that class scores have in addition to those of their targets, or 0 if there is none."""
    if scores.ndim < 2 or not scores.is_floating_point() or not _is_integral(targets):
        return 0
    for axis in (1, -1) if scores.ndim > 3 else (-1, 1):
        if scores.select(axis, 0).squeeze().shape == targets.squeeze().shape:
            return axis
    return 0


def _find_one_hot_axis(batches: list[torch.Tensor]) -> int:
    """Return the axis along which all targets sum to 1, or 0 if there is none."""
    for axis in (1, -1):
        is_vector = all(targets.ndim > 1 and targets.shape[axis] > 1 for targets in batches)
        if is_vector and all((targets.sum(axis) - 1).abs().le(SUM_TOLERANCE).all() for targets in batches):
            return axis
    return 0


def _move(batch: Any, device: str) -> Any:
    """Move the tensors in a batch to a device, keeping the types of its containers."""
    if hasattr(batch, "to"):
        moved = batch.to(device)
        return batch if moved is None else moved
    if isinstance(batch, Mapping):
        return {key: _move(item, device) for key, item in batch.items()}
    if isinstance(batch, (tuple, list)):
        items = [_move(item, device) for item in batch]
        return batch._make(items) if hasattr(batch, "_make") else type(batch)(items)
    attributes = getattr(batch, "__dict__", {})
    if tensors := {name: item.to(device) for name, item in attributes.items() if isinstance(item, torch.Tensor)}:
        batch = copy.copy(batch)
        vars(batch).update(tensors)
    return batch
