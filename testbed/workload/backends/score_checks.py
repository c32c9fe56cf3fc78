"""Checks of a model's scores against what its loss computes. They run once, on a few samples, before any run."""

from __future__ import annotations

import math
from contextlib import suppress
from dataclasses import dataclass, field, replace

import numpy as np
import torch

from testbed.usercode.errors import UserCodeError
from testbed.workload.backends.criterion import Prediction, Task
from testbed.workload.backends.cross_entropy import CrossEntropyCall, record_cross_entropy
from testbed.workload.backends.pytorch import BatchScores, TorchBackend
from testbed.workload.backends.step import Step
from testbed.workload.batch_reader import BatchReader

NUM_SAMPLES = 16
PARTS = (slice(5), slice(5, None))
"""Division of the samples into two unequal batches."""


@dataclass
class ScoreFindings:
    """What the checks found."""

    warnings: list[str] = field(default_factory=list)
    notes: list[str] = field(default_factory=list)
    rescorings: list[str] = field(default_factory=list)
    """What versions that did not observe the arguments of the loss did wrong with this workload."""
    ignored_labels: list[int] = field(default_factory=list)
    """Labels that both the loss and the scores skip."""


def check_scores(backend: TorchBackend, reader: BatchReader) -> ScoreFindings:
    """Compare the scores of the initial model with its loss."""
    step = backend.step
    findings = ScoreFindings(list(step.warnings), list(step.notes), list(step.rescorings))
    if step.is_built_in:
        return findings
    fits_by_shape = False
    with suppress(UserCodeError), backend.buffers.evaluation_mode():  # an evaluation reports its own errors
        with record_cross_entropy() as calls:
            result = backend.forward(*reader.read_spread(NUM_SAMPLES))
            step.compute_loss(result)
        findings.ignored_labels = _list_ignored_labels(step, calls)
        aligned = step.try_align(result)
        prediction = step.read_prediction(result, calls)
        if aligned is not None and prediction is not None:
            fits_by_shape = True
            if findings.ignored_labels or (step.scored_calls is not None and not aligned.has_same_outcomes(prediction)):
                findings.rescorings.append("scored other outputs or labels than the loss did")
    with suppress(UserCodeError, RuntimeError), backend.buffers.evaluation_mode():  # the model may need `no_grad`
        if (label := _find_masked_label(backend, reader)) is not None:
            problem = f"the loss gives no weight to the label {label}, but the metrics count it"
            findings.warnings.append(f'{problem}; if it is padding, set "ignore_index: {label}"')
    with suppress(UserCodeError):
        _check_test_loss(backend, reader, findings, fits_by_shape)
    return findings


def _list_ignored_labels(step: Step, calls: list[CrossEntropyCall]) -> list[int]:
    if step.scored_calls is not None:
        calls = calls[step.scored_calls][:1]
    if len(calls) != 1:
        return []
    (call,) = calls
    labels = [] if call.class_weights is None else (call.class_weights == 0).nonzero().flatten().tolist()
    if 0 <= call.ignore_index < call.rows.shape[1] or call.ignore_index in step.info.void_labels:
        labels.append(call.ignore_index)
    return [label for label in labels if label != step.ignore_index]


def _find_masked_label(backend: TorchBackend, reader: BatchReader) -> int | None:
    """Return a counted label whose predictions, and no others, have no gradient, as when padding is masked by hand."""
    step = backend.step
    if step.task is not Task.MULTI_CLASS:
        return None
    with torch.enable_grad(), record_cross_entropy() as calls:
        result = backend.forward(*reader.read_spread(NUM_SAMPLES, PARTS[0]))
        loss = step.compute_loss(result)
    gradients: Prediction | None
    if step.scored_calls is not None:
        call = calls[step.scored_calls][0]
        rows = replace(call, scores=torch.autograd.grad(loss, call.scores)[0]).rows
        valid = (call.weights > 0) & (call.targets != step.ignore_index)
        gradients = Prediction(Task.MULTI_CLASS, rows, call.targets.flatten(), valid.flatten())
    else:
        descent = -torch.autograd.grad(loss, result.predictions)[0]  # positive where probabilities have a gradient
        gradients = step.read_prediction(replace(result, output=descent, predictions=descent), calls)
    if gradients is None or not gradients.has_scores:
        return None
    is_unused = (gradients.logits.amax(-1) == gradients.logits.amin(-1))[gradients.valid]
    labels = gradients.target[gradients.valid]
    if is_unused.sum() < 2 or is_unused.all():
        return None
    label = int(labels[is_unused][0])
    return label if torch.equal(is_unused, labels == label) else None


def _check_test_loss(backend: TorchBackend, reader: BatchReader, findings: ScoreFindings, fits_by_shape: bool) -> None:
    """Check that the weighted mean of the losses of two batches is the loss of their union."""

    def score(part: slice) -> BatchScores:
        strata = np.zeros(NUM_SAMPLES, np.int64)[part]
        batch = (*reader.read_spread(NUM_SAMPLES, part), strata)
        (scores,) = backend.score(backend.initial, [batch], statistics)
        return scores

    statistics = backend.buffers.get_statistics()
    first, second = map(score, PARTS)
    # Earlier versions weighted a batch by its labels if they could score it, and otherwise by its samples.
    earlier = [batch.weights.sum() if fits_by_shape else len(batch.weights) for batch in (first, second)]
    if not math.isclose(first.loss_weight * earlier[1], second.loss_weight * earlier[0], rel_tol=1e-6):
        findings.rescorings.append("weighted the test loss by other labels than it averages over")
    if not backend.step.is_explicit:
        return
    whole = score(slice(None))
    is_random = score(slice(None)).loss_sum != whole.loss_sum
    if is_random or not whole.loss_weight or not math.isfinite(whole.loss_sum):
        return
    mean = (first.loss_sum + second.loss_sum) / (first.loss_weight + second.loss_weight or 1)
    if not math.isclose(mean, whole.loss_sum / whole.loss_weight, rel_tol=1e-5):
        problem = "what the step's loss averages over is unknown"
        findings.notes.append(f"{problem}, so the test loss is a mean over batches and depends on batch_size")
