"""Loss functions, and the interpretation of a model's outputs as predictions of the targets.

A binary prediction is cut at 0.5 for probabilities and for a regression loss on 0 and 1, and at 0 for logits. With
one-hot labels, the largest output is the prediction, whatever the loss. If class indices start at 1, `num_classes`
includes an unused class 0, whose output the model may omit.
"""

import inspect
import warnings
from collections.abc import Callable
from dataclasses import dataclass, replace
from enum import StrEnum
from itertools import product
from typing import Any

import torch
from torch.nn import functional

from testbed.spec.run import LOSSES
from testbed.usercode.errors import UserCodeError, describe_type, format_call_error
from testbed.usercode.loader import load_function
from testbed.workload.datasets.base import DatasetInfo, Encoding
from testbed.workload.steps.calling import (
    FirstSuccessful,
    find_activation,
    get_logits,
    get_model_loss,
    list_outputs,
    to_device,
)
from testbed.workload.steps.observation import LabelTracker, confirm_broadcasts
from testbed.workload.task import get_loss_family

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
    """Outputs in the shape of `target`, with an additional last axis for the classes of a multi-class task.

    If they are integers without that axis, they are the predicted classes."""
    target: torch.Tensor
    valid: torch.Tensor
    """Mask of the targets that are not ignored."""
    probabilities: torch.Tensor | None = None
    """One-hot or soft labels in the shape of `logits`, from which the loss is computed. `target` is then their mode."""
    positive_class: int | None = None
    """Class that binary metrics score, if not the default."""

    def compute_losses(self, loss: str = "") -> torch.Tensor:
        """Return the elementwise value of a built-in loss, which is 0 for ignored targets."""
        is_multi_class = self.task is Task.MULTI_CLASS
        if is_multi_class and self.probabilities is None:
            logits, target = self.logits.reshape(-1, self.logits.shape[-1]), self.target.masked_fill(~self.valid, -100)
            return functional.cross_entropy(logits, target.flatten(), reduction="none").view(target.shape)
        target = (self.target if self.probabilities is None else self.probabilities).to(self.logits.dtype)
        if is_multi_class and loss in ("", "cross_entropy"):
            return -(target * self.logits.log_softmax(-1)).sum(-1)
        if loss in ("mse", "mae") or self.task is Task.REGRESSION:
            error = self.logits - target
            losses = error.abs() if loss == "mae" else error.square() if loss == "mse" else error.square() / 2
        else:
            losses = functional.binary_cross_entropy_with_logits(self.logits, target, reduction="none")
        return (losses.mean(-1) if is_multi_class else losses) * self.valid

    def compute_mean_loss(self, loss: str = "") -> torch.Tensor:
        """Return the mean of a built-in loss over the targets that are not ignored."""
        losses = self.compute_losses(loss)
        if not self.valid.all():
            return losses.sum() / self.valid.sum().clamp(min=1)
        return losses.mean() if losses.ndim == 1 else losses.flatten(1).mean(1).mean()

    @property
    def has_scores(self) -> bool:
        """Whether `logits` holds scores rather than predicted classes."""
        return self.task is not Task.MULTI_CLASS or self.logits.ndim > self.target.ndim

    @property
    def labels(self) -> torch.Tensor:
        """Predicted classes."""
        if not self.has_scores:
            return self.logits
        return self.logits.argmax(-1) if self.task is Task.MULTI_CLASS else (self.logits > 0).long()

    def reshape_rows(self, num_rows: int) -> Prediction:
        """Return a multi-class prediction whose targets are a matrix."""
        logits = self.logits.reshape(num_rows, -1, self.logits.shape[-1])
        target = self.target.reshape(num_rows, -1)
        return replace(self, logits=logits, target=target, valid=self.valid.reshape(target.shape))

    def has_same_outcomes(self, other: Prediction) -> bool:
        """Return whether two predictions from class scores have the same confusion matrix."""
        if self.task is not other.task or self.logits.shape[-1] != other.logits.shape[-1] or not self.has_scores:
            return False
        width = self.logits.shape[-1]
        first, second = ((item.target * width + item.labels)[item.valid].sort().values for item in (self, other))
        return torch.equal(first, second)

    def shift(self) -> Prediction:
        """Return the prediction of each next label, as in a causal language model."""
        return replace(self, logits=self.logits[:, :-1], target=self.target[:, 1:], valid=self.valid[:, 1:])

    @property
    def is_sequence(self) -> bool:
        """Whether there are class scores and a class index for each position of each sample."""
        has_indices = self.task is Task.MULTI_CLASS and self.probabilities is None
        return has_indices and self.target.ndim == 2 and self.has_scores

    def is_shifted_in(self, loss: torch.Tensor) -> bool:
        """Return whether a loss has the value of the shifted cross-entropy. It may be written without that function."""
        if not self.is_sequence:
            return False
        if (self.target[self.valid] >= self.logits.shape[-1]).any() or (self.target[self.valid] < 0).any():
            return False
        unshifted, shifted = (abs(item.compute_mean_loss() - loss.mean()) for item in (self, self.shift()))
        return bool(shifted < unshifted and shifted < 1e-3 * loss.mean())


class Criterion:
    """Loss of a workload: the configured function, else the model's own loss, else the default for the task."""

    def __init__(self, info: DatasetInfo, loss: str, ignore_index: int, device: str = "cpu") -> None:
        self._info, self._loss, self._ignore_index = info, loss, ignore_index
        self._device = device
        self._family = get_loss_family(loss)
        self._function = _load_loss(loss, device) if loss and loss not in LOSSES else None
        self.activation = ""
        """Function, if any, by which the model converts its logits to probabilities."""
        self.shifts_labels = False
        """Whether the loss compares each output with the next label, as causal language models do."""
        self.uses_model_loss = False
        self.loss_path = ""
        """Path of the model's own loss among its outputs, unless it comes first or is named `loss`."""
        self.logits_path = ""
        """Path of the predictions among the outputs, unless they come first."""
        self.estimates_labels = self._family == "mse"
        """Whether the loss fits the outputs to the values of the labels."""
        self._reshapes_labels = False
        self._casts_labels = False
        self._plain_signatures: set[object] = set()
        """Shapes and types of class scores and labels that `require_prediction` has returned unchanged."""

    def get_model_loss(self, output: Any) -> torch.Tensor | None:
        """Return the loss that the model computed itself, or None."""
        return list_outputs(output).get(self.loss_path) if self.loss_path else get_model_loss(output)

    def get_logits(self, output: Any) -> torch.Tensor | None:
        """Return the output that is scored, or None."""
        if self.logits_path and (logits := list_outputs(output).get(self.logits_path)) is not None:
            return logits
        return get_logits(output)

    def match_labels(
        self, output: Any, target: Any, run_other_size: Callable[[], tuple[Any, Any]] | None = None
    ) -> None:
        """Find the shape and type in which the loss function takes one label per output, preferring the given ones.

        Args:
            output: The model's output for a batch.
            target: The labels of that batch.
            run_other_size: Function that returns both for a batch of another size.
        """
        info, logits = self._info, self.get_logits(output)
        if self._function is None or logits is None or logits.squeeze().shape != target.squeeze().shape:
            return
        if self._family.endswith("entropy") and info.encoding:  # see `_convert_for_pytorch`
            return
        track_other_size = None if run_other_size is None else lambda: self._track(*run_other_size())
        are_probabilities = target.is_floating_point() or (info.binary_labels and not info.encoding)
        for casts, reshapes in product((False, True), repeat=2):
            self._casts_labels = casts and not info.void_labels
            self._reshapes_labels = reshapes
            try:
                tracker = self._track(output, target)
            except LossError, RuntimeError:
                continue
            if confirm_broadcasts(tracker.broadcasts, track_other_size)[0]:
                continue
            names = {name for name, _ in tracker.losses}
            needs_probabilities = any("entropy" in name for name in names)
            is_softmax_of_one = "cross_entropy" in names and not info.class_axis
            if not (casts or reshapes) or not (is_softmax_of_one or (needs_probabilities and not are_probabilities)):
                return
        self._casts_labels = False
        self._reshapes_labels = False

    def _track(self, output: Any, target: torch.Tensor) -> LabelTracker:
        """Compute the loss, and return what it did with the labels."""
        labels = target.clone()
        with LabelTracker(labels) as tracker, warnings.catch_warnings(action="ignore"):
            loss = self(output, labels)
        logits = self.get_logits(output)
        if self._family and loss.requires_grad and logits is not None and not tracker.broadcasts:
            torch.autograd.grad(loss, logits, retain_graph=True)  # some losses check types only in the backward pass
        return tracker

    def calibrate(self, output: Any, target: Any) -> None:
        """Determine the model's conventions from its output on a training batch."""
        logits, loss = self.get_logits(output), self.get_model_loss(output)
        self.activation = "" if logits is None else find_activation(logits)
        self.uses_model_loss = loss is not None and not self._loss

    @property
    def is_built_in(self) -> bool:
        """Whether the loss is a mean over the elements of a `Prediction`."""
        return self._function is None and not self.uses_model_loss

    def align(self, output: Any, target: Any) -> Prediction | None:
        """Return the output as a prediction of the target, or None if their shapes do not correspond."""
        logits, info = self.get_logits(output), self._info
        if logits is None or not isinstance(target, torch.Tensor) or logits.shape[:1] != target.shape[:1]:
            return None
        if info.class_axis and target.ndim == logits.ndim and (prediction := self._align_vectors(logits, target)):
            return prediction
        if logits.squeeze().shape == target.squeeze().shape:
            return self._align_elements(logits.reshape(target.shape), target)
        if info.task == "regression":
            return None
        if not (info.num_classes or info.task) and target.is_floating_point():
            return None
        if target.ndim == logits.ndim > 1 and target.shape[1] == 1:
            target = target.squeeze(1)
        classes_first = logits.ndim > 2 and (logits.shape[0], *logits.shape[2:]) == target.shape
        if classes_first and (logits.ndim > 3 or logits.shape[:-1] != target.shape):
            logits = logits.movedim(1, -1)
        if logits.shape[:-1] != target.shape:
            return None
        logits = logits.clamp(min=EPSILON).log() if self.activation == "softmax" else logits
        prediction = self._predict(Task.MULTI_CLASS, logits, target.long(), logits.shape[-1])
        return prediction.shift() if self.shifts_labels else prediction

    def _align_vectors(self, logits: torch.Tensor, target: torch.Tensor) -> Prediction | None:
        """Align outputs with one-hot labels or class probabilities. Either may have its classes first or last."""
        axis = self._info.class_axis
        probabilities = target.movedim(axis, -1).to(logits.dtype)
        candidates = (logits.movedim(source, -1) for source in (axis, -axis))
        aligned = next((candidate for candidate in candidates if candidate.shape == probabilities.shape), None)
        if aligned is None or aligned.shape[-1] < 2:
            return None
        if self.activation and self._loss not in ("mse", "mae"):
            is_softmax = self.activation == "softmax" and self._loss != "binary_cross_entropy"
            aligned = aligned.clamp(min=EPSILON).log() if is_softmax else torch.logit(aligned, EPSILON)
        classes = probabilities.argmax(-1)
        valid = (probabilities.sum(-1) > 0) & (classes != self._ignore_index)
        probabilities = probabilities * valid.unsqueeze(-1)
        return Prediction(Task.MULTI_CLASS, aligned, classes, valid, probabilities, self._info.positive_class)

    def _align_elements(self, logits: torch.Tensor, target: torch.Tensor) -> Prediction:
        """Align outputs with targets of the same shape."""
        info = self._info
        has_two_classes = info.binary_labels or (info.encoding is Encoding.FROM_ONE and info.num_classes == 3)
        is_binary = has_two_classes and bool(info.num_classes or self._loss) and self._loss not in ("mse", "mae")
        is_binary |= self._loss == "binary_cross_entropy" or info.task in ("classification", "multi_label")
        if not is_binary or info.task == "regression":
            return Prediction(Task.REGRESSION, logits, target, torch.ones_like(target, dtype=torch.bool))
        if self.activation == "sigmoid":
            logits = torch.logit(logits, EPSILON)
        elif self.estimates_labels and info.encoding is not Encoding.SIGNED:
            logits = logits - (1.5 if info.encoding is Encoding.FROM_ONE else 0.5)
        prediction = self._predict(Task.BINARY, logits, target, 2)
        if has_two_classes:
            return prediction
        return replace(prediction, target=(target > 0.5).long(), probabilities=target)

    def _predict(self, task: Task, logits: torch.Tensor, target: torch.Tensor, num_classes: int) -> Prediction:
        """Return a prediction of `num_classes` classes, with the labels converted to class indices."""
        info, valid, positive = self._info, target.long() != self._ignore_index, self._info.positive_class
        if info.encoding is Encoding.SIGNED:
            target = target.masked_fill(target == -1, 0)
        elif info.encoding is Encoding.FROM_ONE and num_classes == info.num_classes - 1:  # no output for class 0
            target, positive = target - 1, None if positive is None else positive - 1
        return Prediction(task, logits, target, valid, positive_class=positive)

    def require_prediction(self, output: Any, target: Any) -> Prediction:
        """Return the prediction on which a built-in loss is computed.

        Raises:
            OutputError: If the output does not fit the target.
            LossError: If the configured loss does not fit the task.
        """
        info, logits = self._info, self.get_logits(output)
        if logits is None:
            raise OutputError(f"returns {describe_type(output)}; expected a tensor of logits")
        if not isinstance(target, torch.Tensor):
            found = "no target" if target is None else f"a target that is {describe_type(target)}"
            hint = 'use (inputs, labels) samples or a "labels" key with a tensor, or set workload.loss or training_step'
            raise OutputError(f"returns no loss, and the batch has {found}; {hint}")
        prediction = self.align(output, target)
        is_single = bool(info.num_classes) and not info.label_shape and not info.binary_labels
        num_classes = info.num_classes - (info.encoding is Encoding.FROM_ONE)
        if prediction is None or (
            is_single
            and self._loss not in ("mse", "mae")
            and info.task != "regression"
            and {Task.MULTI_CLASS: prediction.logits.shape[-1], Task.BINARY: 2}.get(prediction.task, 0) < num_classes
        ):
            raise OutputError(_format_mismatch(info, logits, target))
        is_multi_class = prediction.task is Task.MULTI_CLASS
        takes_any_loss = is_multi_class and prediction.probabilities is not None
        if self._loss and not takes_any_loss and (self._loss == "cross_entropy") != is_multi_class:
            shapes = f"outputs of shape {tuple(logits.shape)} and {target.dtype} targets of shape {tuple(target.shape)}"
            raise LossError(f"{self._loss} does not apply to {shapes}; omit the key or use a custom function")
        size = prediction.logits.shape[-1] if is_multi_class else 0
        if is_multi_class and not _is_within(prediction.target, size):
            labels = prediction.target[prediction.valid]
            if len(invalid := labels[(labels < 0) | (labels >= size)]):
                hint = f'add outputs, or set "ignore_index: {int(invalid[0])}"'
                raise OutputError(f"returns logits for {size} classes, but a label is {int(invalid[0])}; {hint}")
        return prediction

    def compute_built_in(self, output: Any, target: Any, *, is_reported: bool = True) -> torch.Tensor:
        """Return the mean of a built-in loss. Shapes that needed no alignment are not checked again.

        PyTorch's own mean is faster and has the same gradient, but a loss that `is_reported` rounds as in `Prediction`.
        The target may still be on the host, where checking it does not wait for a GPU.
        """
        given_target = target
        if self._device != "cpu":
            target = to_device(target, self._device)
        signature = None
        if type(output) is torch.Tensor and type(target) is torch.Tensor and not self.activation:
            signature = output.shape, target.shape, target.dtype
        if signature in self._plain_signatures:
            labels = given_target.tolist()
            if min(labels) >= 0 and max(labels) < output.shape[1] and self._ignore_index not in labels:
                if is_reported:
                    return functional.cross_entropy(output, target, reduction="none").mean()
                return functional.cross_entropy(output, target)
        prediction = self.require_prediction(output, target)
        is_unchanged = prediction.logits is output and prediction.target is target
        if signature and is_unchanged and prediction.task is Task.MULTI_CLASS and target.ndim == 1 and len(target):
            self._plain_signatures.add(signature)
        return prediction.compute_mean_loss(self._loss)

    def __call__(self, output: Any, target: Any) -> torch.Tensor:
        """Return the mean loss of a batch."""
        if self._function is None:
            if self.uses_model_loss and (loss := self.get_model_loss(output)) is not None:
                return loss.mean()
            return self.compute_built_in(output, target)
        if self._family.endswith("entropy") and (prediction := self.align(output, target)):
            if self._family == "cross_entropy" and prediction.task is Task.BINARY and self._info.task != "multi_label":
                problem = f"{self._loss} needs one class per sample or pixel, but some have none or several"
                raise LossError(f'{problem}; use binary_cross_entropy, or confirm this loss with "task: multi_label"')
            target = self._convert_for_pytorch(prediction, output) if self._info.encoding else target
        if (logits := self.get_logits(output)) is not None:
            if self._reshapes_labels:
                target = target.reshape(logits.shape)
            if self._casts_labels:
                target = target.to(logits.dtype)
        try:
            loss = self._function(output, target)
        except (Exception, SystemExit) as error:
            raise LossError(format_call_error(self._loss, "computing the loss", error)) from error
        if not isinstance(loss, torch.Tensor):
            raise LossError(f"{self._loss}: returns {describe_type(loss)}; expected a tensor")
        return loss.mean()

    def _convert_for_pytorch(self, prediction: Prediction, output: Any) -> torch.Tensor:
        """Return the target in the form that PyTorch's cross-entropy losses require."""
        logits = self.get_logits(output)
        assert logits is not None
        if prediction.task is not Task.MULTI_CLASS:
            target = prediction.target if prediction.probabilities is None else prediction.probabilities
            return target.reshape(logits.shape).to(logits.dtype)
        if prediction.probabilities is None or "nll" in self._loss.lower():
            return prediction.target.masked_fill(~prediction.valid, -100)
        target = prediction.probabilities
        return target.movedim(-1, 1) if target.movedim(-1, 1).shape == logits.shape else target


def _load_loss(name: str, device: str = "cpu") -> FirstSuccessful:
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
    if isinstance(function, torch.nn.Module):  # which may hold class weights
        function = function.to(device)
    return FirstSuccessful([function, lambda output, target: function(get_logits(output), target)])


def _format_mismatch(info: DatasetInfo, logits: torch.Tensor, target: torch.Tensor) -> str:
    size, *shape = target.shape
    if info.multi_label or info.class_axis or not info.num_classes or info.task == "regression":
        expected = (size, *(shape or [1]))
    else:
        expected = (size, *shape, info.num_classes) if len(shape) < 2 else (size, info.num_classes, *shape)
    hint = "" if info.num_classes else " (float labels imply regression)"
    if info.has_sample_classes and logits.numel() == size and not info.task:
        hint = ' (if the labels are quantities, set "task: regression")'
    if info.has_sample_classes and info.task == "regression" and logits.shape[-1:] == (info.num_classes,):
        hint = ' (the labels were read as classes: omit "task", or for a table, move it into "data")'
    return f"returns shape {tuple(logits.shape)} for {size} samples; expected {expected}{hint}"


def _is_within(labels: torch.Tensor, size: int) -> bool:
    """Return whether all labels, including ignored ones, are in [0, size). This is faster than selecting them."""
    if not labels.numel():
        return True
    low, high = labels.aminmax()
    return low.item() >= 0 and high.item() < size
