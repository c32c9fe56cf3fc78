"""Loss functions, and the interpretation of a model's outputs as predictions of the targets."""

from __future__ import annotations

import inspect
from dataclasses import dataclass
from enum import StrEnum
from typing import Any

import torch
from torch.nn import functional

from testbed.spec.run import LOSSES
from testbed.spec.user_code import UserCodeError, describe_type, format_call_error, load_function
from testbed.workload.backends.calling import FirstSuccessful, find_activation, get_logits, get_model_loss
from testbed.workload.datasets.base import DatasetInfo

EPSILON = 1e-7
"""Bound on probabilities that are converted to logits."""


class LossError(UserCodeError):
    """Raised when a loss function fails or does not apply."""


class OutputError(UserCodeError):
    """Raised when a model's outputs do not fit the targets. The message continues "the model ..."."""


class Task(StrEnum):
    """Relation between outputs and targets. The values describe the default loss."""

    MULTI_CLASS = "cross-entropy"
    BINARY = "binary cross-entropy"
    REGRESSION = "half the squared error"


@dataclass(frozen=True)
class Prediction:
    """Outputs aligned with their targets. All tensors have the samples on the first axis."""

    task: Task
    logits: torch.Tensor
    """Outputs in the shape of `target`, with an additional last axis for the classes of a multi-class task."""
    target: torch.Tensor
    valid: torch.Tensor
    """Mask of the targets that are not ignored."""

    def compute_losses(self, loss: str = "") -> torch.Tensor:
        """Return the elementwise value of a built-in loss, which is 0 for ignored targets."""
        if self.task is Task.MULTI_CLASS:
            logits, target = self.logits.reshape(-1, self.logits.shape[-1]), self.target.masked_fill(~self.valid, -100)
            return functional.cross_entropy(logits, target.flatten(), reduction="none").view(target.shape)
        target = self.target.to(self.logits.dtype)
        if loss in ("mse", "mae") or self.task is Task.REGRESSION:
            error = self.logits - target
            losses = error.abs() if loss == "mae" else error.square() if loss == "mse" else error.square() / 2
        else:
            losses = functional.binary_cross_entropy_with_logits(self.logits, target, reduction="none")
        return losses * self.valid

    def compute_mean_loss(self, loss: str = "") -> torch.Tensor:
        """Return the mean of a built-in loss over the targets that are not ignored."""
        losses = self.compute_losses(loss)
        if not self.valid.all():
            return losses.sum() / self.valid.sum().clamp(min=1)
        return losses.mean() if losses.ndim == 1 else losses.flatten(1).mean(1).mean()

    @property
    def labels(self) -> torch.Tensor:
        """Predicted classes."""
        return self.logits.argmax(-1) if self.task is Task.MULTI_CLASS else (self.logits > 0).long()


class Criterion:
    """Loss of a workload: the configured function, else the model's own loss, else the default for the task."""

    def __init__(self, info: DatasetInfo, loss: str, ignore_index: int) -> None:
        self._info, self._loss, self._ignore_index = info, loss, ignore_index
        self._function = _load_loss(loss) if loss and loss not in LOSSES else None
        self.activation = ""
        """Function, if any, by which the model converts its logits to probabilities."""
        self.shifts_labels = False
        """Whether the model's own loss compares each output with the next label, as causal language models do."""
        self.uses_model_loss = False

    def calibrate(self, output: Any, target: Any) -> None:
        """Determine the model's conventions from its output on a training batch."""
        logits, loss = get_logits(output), get_model_loss(output)
        self.activation = "" if logits is None else find_activation(logits)
        self.uses_model_loss = loss is not None and not self._loss
        prediction = self.align(output, target)
        if loss is None or prediction is None or prediction.task is not Task.MULTI_CLASS or prediction.target.ndim != 2:
            return
        unshifted, shifted = (abs(item.compute_mean_loss() - loss.mean()) for item in (prediction, _shift(prediction)))
        self.shifts_labels = bool(shifted < unshifted and shifted < 1e-3 * loss.mean())

    @property
    def is_built_in(self) -> bool:
        """Whether the loss is a mean over the elements of a `Prediction`."""
        return self._function is None and not self.uses_model_loss

    def align(self, output: Any, target: Any) -> Prediction | None:
        """Return the output as a prediction of the target, or None if their shapes do not correspond."""
        logits, info = get_logits(output), self._info
        if logits is None or not isinstance(target, torch.Tensor) or logits.shape[:1] != target.shape[:1]:
            return None
        if logits.squeeze().shape == target.squeeze().shape:
            logits = logits.reshape(target.shape)
            is_binary = info.binary_labels and bool(info.num_classes or self._loss) and self._loss not in ("mse", "mae")
            if not is_binary and self._loss != "binary_cross_entropy":
                return Prediction(Task.REGRESSION, logits, target, torch.ones_like(target, dtype=torch.bool))
            logits = torch.logit(logits, EPSILON) if self.activation == "sigmoid" else logits
            return Prediction(Task.BINARY, logits, target, target != self._ignore_index)
        if not info.num_classes and target.is_floating_point():
            return None
        if target.ndim == logits.ndim > 1 and target.shape[1] == 1:
            target = target.squeeze(1)
        classes_first = logits.ndim > 2 and (logits.shape[0], *logits.shape[2:]) == target.shape
        if classes_first and (logits.ndim > 3 or logits.shape[:-1] != target.shape):
            logits = logits.movedim(1, -1)
        if logits.shape[:-1] != target.shape:
            return None
        target = target.long()
        logits = logits.clamp(min=EPSILON).log() if self.activation == "softmax" else logits
        prediction = Prediction(Task.MULTI_CLASS, logits, target, target != self._ignore_index)
        return _shift(prediction) if self.shifts_labels else prediction

    def require_prediction(self, output: Any, target: Any) -> Prediction:
        """Return the prediction on which a built-in loss is computed.

        Raises:
            OutputError: If the output does not fit the target.
            LossError: If the configured loss does not fit the task.
        """
        info, logits = self._info, get_logits(output)
        if logits is None:
            raise OutputError(f"returns {describe_type(output)}; expected a tensor of logits")
        if not isinstance(target, torch.Tensor):
            found = "no target" if target is None else f"a target that is {describe_type(target)}"
            hint = 'use (inputs, labels) samples or a "labels" key with a tensor, or set workload.loss'
            raise OutputError(f"returns no loss, and the batch has {found}; {hint}")
        prediction = self.align(output, target)
        is_single = bool(info.num_classes) and not info.label_shape and not info.binary_labels
        if prediction is None or (
            is_single
            and self._loss not in ("mse", "mae")
            and (prediction.task is not Task.MULTI_CLASS or prediction.logits.shape[-1] < info.num_classes)
        ):
            raise OutputError(_format_mismatch(info, logits, target))
        if self._loss and (self._loss == "cross_entropy") != (prediction.task is Task.MULTI_CLASS):
            shapes = f"outputs of shape {tuple(logits.shape)} and {target.dtype} targets of shape {tuple(target.shape)}"
            raise LossError(f"{self._loss} does not apply to {shapes}; omit the key or use a custom function")
        if prediction.task is Task.MULTI_CLASS:
            size, labels = prediction.logits.shape[-1], prediction.target[prediction.valid]
            if len(invalid := labels[(labels < 0) | (labels >= size)]):
                hint = f'add outputs, or set "ignore_index: {int(invalid[0])}"'
                raise OutputError(f"returns logits for {size} classes, but a label is {int(invalid[0])}; {hint}")
        return prediction

    def __call__(self, output: Any, target: Any) -> torch.Tensor:
        """Return the mean loss of a batch."""
        if self._function is None:
            if self.uses_model_loss and (loss := get_model_loss(output)) is not None:
                return loss.mean()
            return self.require_prediction(output, target).compute_mean_loss(self._loss)
        try:
            loss = self._function(output, target)
        except (Exception, SystemExit) as error:
            raise LossError(format_call_error(self._loss, "computing the loss", error)) from error
        if not isinstance(loss, torch.Tensor):
            raise LossError(f"{self._loss}: returns {describe_type(loss)}; expected a tensor")
        return loss.mean()


def _shift(prediction: Prediction) -> Prediction:
    return Prediction(prediction.task, prediction.logits[:, :-1], prediction.target[:, 1:], prediction.valid[:, 1:])


def _load_loss(name: str) -> FirstSuccessful:
    """Load a loss function or class. It receives the model's output or, if it does not accept that, the logits."""
    try:
        function: Any = load_function(name)
    except UserCodeError as error:
        raise LossError(str(error)) from error
    if inspect.isclass(function):
        try:
            function = function()
        except Exception as error:  # user code can raise any exception
            raise LossError(format_call_error(name, "creating the loss", error)) from error
    return FirstSuccessful([function, lambda output, target: function(get_logits(output), target)])


def _format_mismatch(info: DatasetInfo, logits: torch.Tensor, target: torch.Tensor) -> str:
    size, *shape = target.shape
    if info.multi_label or not info.num_classes:
        expected = (size, *(shape or [1]))
    else:
        expected = (size, *shape, info.num_classes) if len(shape) < 2 else (size, info.num_classes, *shape)
    hint = "" if info.num_classes else " (float labels imply regression)"
    return f"returns shape {tuple(logits.shape)} for {size} samples; expected {expected}{hint}"
