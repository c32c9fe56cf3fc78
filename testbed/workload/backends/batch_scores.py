"""The scores of each sample in a batch, from the result of a PyTorch step."""

from dataclasses import dataclass, replace
from typing import Any

import numpy as np
import torch

from testbed.workload.datasets.base import Array
from testbed.workload.steps.calling import get_logits
from testbed.workload.steps.criterion import LossError, Prediction
from testbed.workload.steps.cross_entropy import CrossEntropyCall
from testbed.workload.steps.inferred_step import InferredStep
from testbed.workload.steps.step import Step, StepResult


@dataclass(frozen=True)
class BatchScores:
    """Results of evaluating a batch. The arrays have one value per sample."""

    losses: Array
    """Mean loss over the sample's targets; NaN if the loss is known only for the whole batch."""
    correct: Array
    """Fraction of the sample's targets that are predicted correctly."""
    weights: Array
    """Number of targets that are not ignored."""
    loss_sum: float
    """Loss of the batch, multiplied by `loss_weight`."""
    prediction: Prediction | None
    outputs: Any
    targets: Any
    loss_weight: float = 0.0
    """Total weight of the targets over which the loss is a mean."""
    loss_hits: tuple[int, int] = (0, 0)
    """Correct and all targets in the loss's first cross-entropy, if a step returns other predictions."""
    strata: Array | None = None

    def drop_duplicate(self) -> BatchScores:
        """Return the scores of one sample, given those of a batch that holds it twice."""

        def halve(values: Any) -> Any:
            if isinstance(values, dict):
                return {key: halve(item) for key, item in values.items()}
            has_rows = isinstance(values, (list, tuple)) or getattr(values, "ndim", 0) > 0
            return values[: len(values) // 2] if has_rows else values

        prediction = self.prediction and Prediction(**halve(vars(self.prediction)))
        halved = replace(BatchScores(**halve(vars(self))), prediction=prediction, loss_hits=(0, 0))
        return replace(halved, loss_sum=self.loss_sum / 2, loss_weight=self.loss_weight / 2)


def score_batch(
    step: Step, loss_name: str, result: StepResult, prediction: Prediction | None, loss: float | None,
    calls: list[CrossEntropyCall], strata: Array,
) -> BatchScores:  # fmt: skip
    """Score a batch. `loss` is None if it is built in, and otherwise made the given calls of cross-entropy."""
    size = len(strata)
    weights, correct = np.ones(size), np.zeros(size)
    if prediction is not None:
        weights = _sum_by_sample(prediction.valid, size)
        is_correct = (prediction.labels == prediction.target) & prediction.valid
        correct = _sum_by_sample(is_correct, size) / weights.clip(1)
    loss_weight = float(weights.sum())
    loss_hits = (0, 0)
    if loss is None:
        assert prediction is not None
        losses = _sum_by_sample(prediction.compute_losses(loss_name), size) / weights.clip(1)
        loss_sum = float(losses @ weights)
    else:
        # Arrays are otherwise evaluated in large batches, whose number of labels is a close enough weight.
        has_small_batches = step.is_explicit or step.info.lazy
        if len(calls) == 1 and calls[0].is_mean and loss_weight and (has_small_batches or step.selection):
            loss_weight = float(calls[0].weights.sum(dtype=torch.float64))
        if step.selection and np.isnan(loss) and not all(call.weights.any() for call in calls):
            loss_weight = 0.0
        if calls and step.is_explicit and step.scored_calls is None and not step.selection:
            loss_hits = calls[0].count_hits()
        loss = loss if loss_weight else 0.0  # the mean of no targets is NaN
        losses = _split_loss(step, loss_name, loss, result, prediction, strata)
        loss_sum = loss * loss_weight
    outputs = get_logits(result.output) if isinstance(step, InferredStep) else result.predictions
    outputs = result.output if outputs is None else outputs
    return BatchScores(
        losses, correct, weights, loss_sum, prediction, outputs, result.targets, loss_weight, loss_hits, strata
    )


def _split_loss(
    step: Step, loss_name: str, loss: float, result: StepResult, prediction: Prediction | None, strata: Array
) -> Array:
    """Return the loss of each sample's stratum, given a loss function that only returns a mean."""
    ids = np.unique(strata)
    losses = np.full(len(strata), loss if len(ids) == 1 else np.nan)
    if len(ids) == 1:
        return losses
    output, target = result.output, result.targets
    if not loss_name:  # the loss was computed with the predictions
        if prediction is None or not prediction.has_scores or len(prediction.target) != len(strata):
            return losses
        if np.isclose(float(prediction.compute_mean_loss()), loss, rtol=1e-4):
            totals = prediction.compute_losses().float().reshape(len(strata), -1).sum(1)
            return (totals / prediction.valid.reshape(len(strata), -1).sum(1).clamp(min=1)).cpu().numpy()
    elif all(isinstance(value, torch.Tensor) and value.shape[:1] == strata.shape for value in (output, target)):
        for rows in (strata == stratum for stratum in ids):
            try:
                losses[rows] = float(step.compute_loss(StepResult(output[rows], output[rows], target[rows])))
            except LossError:  # the function may be undefined for a single sample or class
                continue
    return losses


def assign_rows(num_rows: int, num_samples: int) -> Array:
    """Return the sample of each row of predictions. Rows of tokens or nodes are divided evenly among the samples."""
    return np.arange(num_rows) * num_samples // max(num_rows, 1)


def _sum_by_sample(values: torch.Tensor, size: int) -> Array:
    if not len(values):
        return np.zeros(size)
    num_rows = len(values) if len(values) % size else size
    sums: Array = values.reshape(num_rows, -1).sum(1, dtype=torch.float64).cpu().numpy()
    return sums if num_rows == size else np.bincount(assign_rows(num_rows, size), sums, size)
