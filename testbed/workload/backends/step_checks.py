"""Checks that a step trains and scores what the user means. They run once, on a sample batch, before any run."""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import suppress

import torch
from torch import nn

from testbed.usercode.errors import UserCodeError
from testbed.workload.backends.buffers import Buffers
from testbed.workload.backends.calling import find_target_parameter, list_outputs
from testbed.workload.backends.criterion import OutputError, Task
from testbed.workload.backends.inferred_step import InferredStep, ModelCallError, list_losses
from testbed.workload.backends.observation import (
    Ancestry,
    BroadcastError,
    LabelTracker,
    copy_batch,
    is_regression_loss,
    is_same_loss,
    perturb_parameters,
)
from testbed.workload.backends.step import Batch, Step, StepResult

_HINT = "set workload.training_step"


def check_step(step: Step, sample: Batch, buffers: Buffers) -> list[str]:
    """Check a step, and return warnings.

    Raises:
        UserCodeError: If it would not train or score the model correctly.
    """
    with step.attribute_errors():
        if problem := find_broadcast(step, sample):
            if step.task is None and step.info.lazy:  # pairs may be intended, as when boxes are matched
                return [f"the loss {problem}"]
            raise OutputError(f"has a loss that {problem}")
        if not isinstance(step, InferredStep):
            return []
        warnings = _check_predictions(step, sample)
        with buffers.evaluation_mode(), torch.enable_grad(), suppress(ModelCallError):  # it may need `no_grad`
            warnings += _check_predictions(step, sample)
        return warnings[:1] + _check_loss(step, sample)


def find_broadcast(step: Step, sample: Batch) -> str:
    """Describe how a step's loss broadcasts outputs against labels, or return an empty string."""
    if step.is_built_in or step.task is Task.MULTI_CLASS:
        return ""
    inputs, labels = copy_batch(sample)
    try:
        with suppress(UserCodeError), LabelTracker(labels, strict=True):  # training reports any other error
            step.compute_loss(step.run(inputs, labels))
    except BroadcastError as error:
        return f"{error}; give both the same shape, for example with squeeze(1)"
    return ""


def _check_predictions(step: InferredStep, sample: Batch) -> list[str]:
    """Check that the first output holds the predictions in the current mode, and return warnings.

    Raises:
        OutputError: If it does not.
    """
    result = step.run_copy(sample)
    first = result.predictions
    if first is None or (spare := step.count_spare_classes(first, result.targets)) is None:
        return []
    outputs = list_outputs(result.output)
    name = next((path for path, item in outputs.items() if item is first), "output")
    scored = f"{name} of shape {tuple(first.shape)}"
    history = Ancestry(first)
    loss = first if step.is_built_in or not step.module.training else step.compute_loss(result)
    used = Ancestry(loss)
    warnings = []
    for path, other in outputs.items():
        other_spare = step.count_spare_classes(other, result.targets) if other.is_floating_point() else None
        if other is first or other_spare is None:
            continue
        other_history = Ancestry(other)
        has_more_layers = not other_history.parameters <= history.parameters
        if other.numel() < first.numel() and other.numel() == result.targets.numel() and step.info.num_classes > 2:
            other_spare = other_spare if has_more_layers else spare  # such as a loss or a confidence per label
        is_computed_from_first = first in other_history or (has_more_layers and not history.parameters)
        replaces_first = other in used and first not in Ancestry(loss, excluded=[other])
        if other in used and other_spare <= spare and not step.is_built_in:
            replaces_first |= _classifies_only(step, sample, path)
        rival = f"{path} of shape {tuple(other.shape)}"
        if _is_equivalent(first, other) and (not has_more_layers or torch.equal(first, other)):
            continue
        if replaces_first and (has_more_layers or other_spare < spare):
            raise OutputError(f"returns {scored} first, but the loss uses {rival}; {_HINT}")
        if other_spare < spare and is_computed_from_first:
            problem = f"{rival} is computed from it and fits the labels better"
            raise OutputError(f"returns {scored} first, but {problem}; {_HINT}")
        is_hidden_state = other_spare > 0 and not has_more_layers
        if other_spare <= spare and not is_hidden_state:
            warnings.append(f"{scored} is scored, but {rival} also fits the labels; to choose, {_HINT}")
    if not step.module.training:
        return warnings
    if step.is_built_in and not first.requires_grad:
        hint = "compute them from the parameters, without detach or no_grad"
        raise OutputError(f"returns logits that do not require grad; {hint}")
    if used.parameters and not history.parameters <= used.parameters:
        raise OutputError(f"returns {scored} first, but the loss does not use it; {_HINT}")
    if spare and step.info.has_class_labels and not used.parameters <= history.parameters:
        classes = f"the labels have {step.info.num_classes} classes"
        warnings.append(f"{scored} is scored, but {classes} and the loss uses further layers; to choose, {_HINT}")
    return warnings


def _classifies_only(step: InferredStep, sample: Batch, path: str) -> bool:
    """Return whether the only cross-entropy in the loss is that of a narrower or later output than the first.

    The first output is then a hidden state, even if the loss also has a penalty on it.
    """
    with LabelTracker() as tracker:
        result = step.run_copy(sample)
        step.compute_loss(result)
    other = list_outputs(result.output)[path]
    is_classified = len(tracker.losses) == 1 and tracker.list_losses_of(other) & {"cross_entropy", "nll_loss"}
    is_wider = result.predictions.numel() > other.numel()
    return bool(is_classified) and (is_wider or result.predictions in Ancestry(other))


def _is_equivalent(first: torch.Tensor, other: torch.Tensor) -> bool:
    """Return whether two outputs rank their values alike, as logits and their probabilities do."""
    return first.numel() == other.numel() and torch.equal(first.squeeze().argsort(), other.squeeze().argsort())


def _check_loss(step: InferredStep, sample: Batch) -> list[str]:
    """Check that no loss of the model is dropped, and that no penalty is taken for the loss. Return warnings.

    Raises:
        OutputError: If the supposed loss cannot depend on the labels.
    """
    if step.loss_name or step.task is None:
        return []
    result = step.run_copy(sample)
    if step.criterion.uses_model_loss:
        inputs, labels = sample
        gets_labels = not isinstance(inputs, torch.Tensor) or find_target_parameter(step.module, inputs, labels)
        fits_labels = step.count_spare_classes(result.predictions, result.targets) == 0
        if not gets_labels and fits_labels and labels.numel() == len(labels):
            raise OutputError(f"returns a loss although it does not receive the labels; {_HINT}")
        return []
    for path, loss in list_losses(result.output).items():
        if not step.is_default_loss(loss, result):
            return [f"the number {path} is not part of the loss; if it is a loss or a penalty, {_HINT}"]
    if (labelled := step.run_with_labels(sample)) and _has_other_loss(step, labelled):
        name = find_target_parameter(step.module, *sample)
        return [f'the loss that forward computes from "{name}" differs from the default loss; to use it, {_HINT}']
    return []


def _has_other_loss(step: InferredStep, result: StepResult) -> bool:
    assert result.loss is not None
    with suppress(UserCodeError):
        prediction = step.criterion.require_prediction(result.predictions, result.targets)
        if prediction.task is Task.REGRESSION:
            return not is_regression_loss(result.loss, prediction.logits, prediction.target)
        return not is_same_loss(result.loss, prediction.compute_mean_loss())
    return True


def iter_state_warnings(step: Step, sample: Batch) -> Iterator[str]:
    """Yield warnings about state that is not kept or shared as in PyTorch. The model is unusable afterwards."""
    net = step.module
    if any(isinstance(layer, nn.SyncBatchNorm) and layer.training for layer in net.modules()):
        problem = "SyncBatchNorm is not synchronised, so each worker uses the statistics of its own batch"
        yield f"{problem}; use GroupNorm if the workers' data differ"
    with perturb_parameters(net), suppress(UserCodeError):  # a constraint may not bind on the initial values
        before = {name: _summarise(parameter) for name, parameter in net.named_parameters()}
        step.run_copy(sample)
        after = dict(net.named_parameters())
        changed = [name for name in before if name in after and not torch.equal(_summarise(after[name]), before[name])]
        if changed:
            problem = f'changes that the forward pass makes to parameters, such as "{changed[0]}", are not sent'
            yield f"{problem} or saved; for a constraint, use torch.nn.utils.parametrize"


def _summarise(parameter: nn.Parameter) -> torch.Tensor:
    """Return a value that changes with a parameter. Frozen parameters may be too large to copy."""
    values = parameter.detach()
    return (values if parameter.requires_grad else values.sum()).nan_to_num()
