"""Metrics that need the predictions for the whole test set, such as the AUC."""

import math
import warnings
from collections.abc import Callable, Sequence
from contextlib import suppress
from dataclasses import replace
from typing import Any

import numpy as np
import torch

from testbed.spec.metric import CLASSIFICATION_METRICS, MetricConfig
from testbed.usercode.errors import UserCodeError, describe_type, format_call_error
from testbed.usercode.loader import load_function
from testbed.workload.backends.batch_scores import BatchScores, assign_rows
from testbed.workload.datasets.base import Array
from testbed.workload.steps.criterion import Prediction, Task
from testbed.workload.steps.observation import BroadcastError, LabelTracker, confirm_broadcasts, differ_by_unit_axes


class MetricError(UserCodeError):
    """Raised when a custom metric fails."""


class TestOutputs:
    """Outputs and targets of the whole test set. Batches of different lengths are padded."""

    __test__ = False

    def __init__(self, batches: Sequence[BatchScores], configs: Sequence[MetricConfig], ignore_index: int) -> None:
        self._configs = configs
        self._prediction: Prediction | None = None
        self._sample_ids = _list_sample_ids(batches)
        predictions = [batch.prediction for batch in batches if batch.prediction is not None]
        if predictions and not all(config.function for config in configs):
            names = ("logits", "target", "valid")
            fields = {name: _concatenate([getattr(item, name) for item in predictions], 0) for name in names}
            self._prediction = replace(predictions[0], **fields, probabilities=None)
            if not self._prediction.has_scores:
                self._prediction = _encode_classes(self._prediction)
        if any(config.function for config in configs):
            self._outputs = _concatenate([batch.outputs for batch in batches], 0)
            self._targets = _concatenate([batch.targets for batch in batches], ignore_index)

    def compute(self, *, multi_label: bool, rows: Array | None = None) -> dict[str, float]:
        """Compute the metrics on all samples, or on the subset `rows`. An undefined value is NaN.

        Raises:
            MetricError: If a custom metric fails on the whole test set.
        """
        values = dict.fromkeys((config.name for config in self._configs), math.nan)
        if rows is not None and self._sample_ids is not None:
            rows = np.flatnonzero(np.isin(self._sample_ids, rows))
        for config in self._configs if rows is None or len(rows) else ():
            if config.function:
                values[config.name] = self._compute_custom(config.function, rows)
            elif (item := self._prediction) is not None:
                fields = {name: _select(getattr(item, name), rows) for name in ("logits", "target", "valid")}
                values[config.name] = compute_metric(config.name, replace(item, **fields), multi_label)
        return values

    def _compute_custom(self, name: str, rows: Array | None) -> float:
        try:
            function = load_function(name)
        except UserCodeError as error:
            raise MetricError(str(error)) from error
        try:
            value = self._call(function, rows)
        except BroadcastError as error:
            raise MetricError(f"{name} {error}; give both the same shape") from None
        except (Exception, SystemExit) as error:
            diverged = isinstance(self._outputs, torch.Tensor) and not self._outputs.isfinite().all()
            if rows is not None or diverged:  # a subset may lack a class
                return math.nan
            raise MetricError(format_call_error(name, "computing the metric", error)) from error
        try:
            return float(value)
        except TypeError, ValueError, RuntimeError:
            raise MetricError(f"{name}: returns {describe_type(value)}; expected a single number") from None

    def _call(self, function: Callable[..., Any], rows: Array | None) -> Any:
        """Call a custom metric, with the targets in the shape of the outputs if it would broadcast them otherwise."""
        outputs, targets = _select(self._outputs, rows), _select(self._targets, rows)
        if not differ_by_unit_axes(outputs, targets):
            return function(outputs, targets)
        is_column = outputs.ndim == 2 and targets.ndim == 1
        if not (is_column and _needs_column(function, targets.dtype)):
            with suppress(BroadcastError):
                return _call_without_broadcast(function, outputs, targets)
        outputs = _select(self._outputs, rows)
        targets = _select(self._targets, rows).reshape(outputs.shape)
        return _call_without_broadcast(function, outputs, targets)


def _call_without_broadcast(function: Callable[..., Any], outputs: torch.Tensor, targets: torch.Tensor) -> Any:
    """Call a custom metric.

    Raises:
        BroadcastError: If it broadcasts the outputs against the targets, and also does so with one more sample.
    """

    def run_other_size() -> LabelTracker:
        labels = torch.cat([targets, targets[:1]])
        with suppress(BroadcastError, Exception), LabelTracker(labels, strict=True) as other:
            function(torch.cat([outputs, outputs[:1]]), labels)
        return other

    labels = targets.clone()
    try:
        with LabelTracker(labels, strict=True) as tracker:
            return function(outputs.clone(), labels)
    except BroadcastError:
        if confirm_broadcasts(tracker.broadcasts, run_other_size)[0]:
            raise
    return function(outputs, targets)


def _needs_column(function: Callable[..., Any], dtype: torch.dtype) -> bool:
    """Return whether a metric pairs N x 1 outputs with their labels only if those are a column too.

    This also finds broadcasting in NumPy, which makes the result independent of the order of the labels.
    """

    def depends_on_order(*shape: int) -> bool:
        labels = torch.tensor([0, 1, 0, 1])
        orders = (labels, labels.flip(0))
        values = [function(labels[:, None] - 0.1, order.to(dtype, copy=True).view(shape)) for order in orders]
        return abs(float(values[0]) - float(values[1])) > 1e-5 * max(1.0, abs(float(values[0])))

    with suppress(Exception), warnings.catch_warnings(action="ignore"):  # the metric may reject these values
        return not depends_on_order(4) and depends_on_order(4, 1)
    return False


def _list_sample_ids(batches: Sequence[BatchScores]) -> Array | None:
    """Return the sample of each row of the predictions, or None if every sample has one row."""
    sizes = [len(batch.weights) for batch in batches]
    counts = [len(batch.prediction.target if batch.prediction else batch.weights) for batch in batches]
    if counts == sizes:
        return None
    parts = zip(np.cumsum([0, *sizes[:-1]]), counts, sizes, strict=True)
    return np.concatenate([start + assign_rows(count, size) for start, count, size in parts])


def _encode_classes(prediction: Prediction) -> Prediction:
    """Convert predicted classes to scores. The class -1 becomes 0."""
    classes = prediction.logits.clamp(min=0)
    target = prediction.target.masked_fill(~prediction.valid, 0).clamp(min=0)
    num_classes = 1 + max(int(classes.max()), int(target.max()), prediction.positive_class or 0)
    if num_classes <= 2:
        return replace(prediction, task=Task.BINARY, logits=classes - 0.5, target=target)
    return replace(prediction, logits=torch.nn.functional.one_hot(classes, num_classes).float(), target=target)


def _concatenate(values: Sequence[Any], padding: int) -> Any:
    """Concatenate batches of tensors, dicts of tensors, or lists with an item per sample."""
    first = values[0]
    if isinstance(first, dict):
        return {key: _concatenate([value[key] for value in values], padding) for key in first}
    if not isinstance(first, torch.Tensor):
        return [item for value in values for item in (value if isinstance(value, (list, tuple)) else [value])]
    tensors = [value.reshape(value.shape or 1).cpu() for value in values]
    shape = [max(sizes) for sizes in zip(*(tensor.shape for tensor in tensors), strict=True)]
    for index, tensor in enumerate(tensors):
        widths = [width for axis in range(len(shape) - 1, 0, -1) for width in (0, shape[axis] - tensor.shape[axis])]
        if any(widths):
            tensors[index] = torch.nn.functional.pad(tensor, widths, value=padding)
    return torch.cat(tensors)


def _select(value: Any, rows: Array | None) -> Any:
    """Return a copy of some samples, or of all if `rows` is None, since custom code may modify its arguments."""
    if isinstance(value, dict):
        return {key: _select(item, rows) for key, item in value.items()}
    if isinstance(value, torch.Tensor):
        return value.clone() if rows is None else value[rows]
    return list(value) if rows is None else [value[row] for row in rows]


def compute_metric(name: str, prediction: Prediction, multi_label: bool) -> float:
    """Compute a built-in metric over the targets that are not ignored.

    A classification task is scored on its positive class, which for two classes defaults to 1, or else by the macro
    average over classes or labels. Dice is F1 without class 0, the background. Classes for which a metric is undefined
    are omitted.
    """
    valid, positive = prediction.valid, prediction.positive_class
    if not valid.any() or prediction.logits.isnan().any():
        return math.nan
    if name not in CLASSIFICATION_METRICS:
        errors = prediction.logits[valid].double() - prediction.target[valid].double()
        return float(errors.abs().mean() if name == "mae" else errors.square().mean().sqrt())
    scores = []
    if prediction.task is Task.MULTI_CLASS:
        logits, target, labels = prediction.logits[valid], prediction.target[valid], prediction.labels[valid]
        log_probs = logits.double().log_softmax(1) if name == "auc" else logits
        for label in np.union1d(target, labels).tolist() if positive is None else [positive]:
            if label or positive == 0 or (name != "dice" and logits.shape[1] > 2):
                scores.append(_score_class(name, target == label, labels == label, log_probs[:, label]))
    else:
        has_channels = multi_label or (valid.ndim > 3 and valid.shape[1] > 1)
        tensors = (prediction.logits, prediction.target, valid)
        channels = zip(*(tensor.unbind(1) for tensor in tensors), strict=True) if has_channels else [tensors]
        for x, y, mask in channels:
            actual, logits = y[mask] > 0.5, x[mask]
            sides = (~actual, logits <= 0, -logits) if positive == 0 else (actual, logits > 0, logits)
            scores.append(_score_class(name, *sides))
    defined = [score for score in scores if not math.isnan(score)]
    return float(np.mean(defined)) if defined else math.nan


def _score_class(name: str, actual: torch.Tensor, predicted: torch.Tensor, ranking: torch.Tensor) -> float:
    """Return the AUC or the F1 score of one class against the rest."""
    if name != "auc":
        total = int(actual.sum() + predicted.sum())
        return 2 * int((actual & predicted).sum()) / total if total else math.nan
    if actual.all() or not actual.any() or not ranking.isfinite().all():
        return math.nan
    return compute_auc(actual.numpy(), ranking.double().numpy())


def compute_auc(is_positive: Array, scores: Array) -> float:
    """Return the area under the ROC curve by the trapezoidal rule. Both classes must occur.

    The result equals scikit-learn's, whose import takes longer than a short run.
    """
    _, levels = np.unique(-scores, return_inverse=True)  # tied scores share a threshold
    negatives = np.bincount(levels, weights=~is_positive)
    positives = np.bincount(levels, weights=is_positive)

    # Consecutive equal steps form one trapezoid, which determines the rounding.
    is_corner = np.ones(len(positives), bool)
    is_corner[1:-1] = (negatives[1:-1] != negatives[2:]) | (positives[1:-1] != positives[2:])
    false_rate = np.append(0, negatives.cumsum()[is_corner]) / negatives.sum()
    true_rate = np.append(0, positives.cumsum()[is_corner]) / positives.sum()
    return float(np.sum(np.diff(false_rate) * (true_rate[1:] + true_rate[:-1]) / 2))
