"""Checks that a step trains and scores what the user means. They run once, on a sample batch, before any run."""

from collections.abc import Iterator
from contextlib import suppress
from warnings import catch_warnings

import torch
from torch import nn

from testbed.spec.user_code import is_user_code
from testbed.usercode.errors import UserCodeError
from testbed.workload.steps.buffers import Buffers
from testbed.workload.steps.calling import find_target_parameter, list_outputs
from testbed.workload.steps.criterion import LossError, OutputError, Task
from testbed.workload.steps.inferred_step import InferredStep, ModelCallError, are_equivalent, list_losses
from testbed.workload.steps.observation import (
    Ancestry,
    Broadcast,
    LabelTracker,
    confirm_broadcasts,
    copy_batch,
    is_regression_loss,
    is_same_loss,
    perturb_parameters,
)
from testbed.workload.steps.step import Batch, Step, StepResult

_HINT = "set workload.training_step"
_BROADCAST_HINT = "give both the same shape, for example with squeeze(1)"


def check_step(step: Step, sample: Batch, buffers: Buffers) -> list[str]:
    """Check a step, and return warnings.

    Raises:
        UserCodeError: If it would not train or score the model correctly.
    """
    with step.attribute_errors():
        warnings = _check_broadcasts(step, sample)
        if not isinstance(step, InferredStep) or step.is_explicit:
            return warnings
        doubts = _confirm_predictions(step, sample)
        with buffers.evaluation_mode(), torch.enable_grad(), suppress(ModelCallError):  # it may need `no_grad`
            doubts += _confirm_predictions(step, sample)
        return warnings + doubts[:1] + _check_loss(step, sample)


def _check_broadcasts(step: Step, sample: Batch) -> list[str]:
    """Return a warning if the loss may broadcast outputs against labels.

    Raises:
        OutputError: If it does so at two batch sizes.
    """
    broadcasts, is_confirmed = _list_broadcasts(step, sample)
    if not broadcasts:
        return []
    worst = max(broadcasts, key=lambda broadcast: broadcast.is_trained)
    may_be_pairs = step.task is None and step.info.lazy  # as when boxes are matched
    if is_confirmed and worst.is_trained and not may_be_pairs:
        raise OutputError(f"has a loss that {worst.text}; {_BROADCAST_HINT}")
    return [f"the loss {worst.text}; unless that is intended, {_BROADCAST_HINT}"]


def find_broadcast(step: Step, sample: Batch) -> str:
    """Describe how a step's loss broadcasts outputs against labels, or return an empty string."""
    broadcasts, _ = _list_broadcasts(step, sample)
    return f"{broadcasts[0].text}; {_BROADCAST_HINT}" if broadcasts else ""


def _list_broadcasts(step: Step, sample: Batch) -> tuple[list[Broadcast], bool]:
    """Return the broadcasts in a step, and whether a second batch size has confirmed them."""
    if step.is_built_in or (step.task is Task.MULTI_CLASS and not step.info.class_axis):
        return [], True

    def track(batch: Batch) -> LabelTracker:
        inputs, labels = copy_batch(batch)
        with LabelTracker(labels) as tracker, catch_warnings(action="ignore"):
            step.compute_loss(step.run(inputs, labels))
        return tracker

    try:
        found = track(sample).broadcasts
    except UserCodeError:  # training reports it
        return [], True
    read_second = step.read_second_sample
    return confirm_broadcasts(found, None if read_second is None else lambda: track(read_second()))


def _confirm_predictions(step: InferredStep, sample: Batch) -> list[str]:
    """Like `_check_predictions`, but omit findings that a second batch size does not confirm."""
    with suppress(OutputError):
        if not _check_predictions(step, sample):
            return []
    with suppress(OutputError, ModelCallError):
        if step.read_second_sample and not _check_predictions(step, step.read_second_sample()):
            return []
    return _check_predictions(step, sample)


def _check_predictions(step: InferredStep, sample: Batch) -> list[str]:
    """Check that the scored output holds the predictions in the current mode, and return warnings.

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
    loss = first
    if not step.is_built_in:
        with suppress(LossError):  # training or an evaluation reports it
            loss = step.compute_loss(result)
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
        rival = f"{path} of shape {tuple(other.shape)}"
        if are_equivalent(first, other):
            continue
        are_both_trained = step.scored_calls is not None and other in used
        if other_spare < spare and is_computed_from_first and has_more_layers and not are_both_trained:
            problem = f"{rival} is computed from it and fits the labels better"
            raise OutputError(f"returns {scored} first, but {problem}; {_HINT}")
        is_earlier_layer = other in history and other_history.parameters < history.parameters
        is_hidden_state = not has_more_layers and (other_spare > 0 or (is_earlier_layer and other_spare == spare))
        if other_spare <= spare and not is_hidden_state and not step.criterion.logits_path:
            warnings.append(f"{scored} is scored, but {rival} also fits the labels; to choose, {_HINT}")
    if not step.module.training:
        return warnings
    if step.is_built_in and not first.requires_grad:
        hint = "compute them from the parameters, without detach or no_grad"
        raise OutputError(f"returns logits that do not require grad; {hint}")
    if used.parameters and not history.parameters <= used.parameters:
        warnings.insert(0, f"{scored} is scored, but the loss does not train all of its layers; to choose, {_HINT}")
    is_square = first.ndim > 2 and len(set(first.shape[1:])) == 1 and first.shape[:-1] == result.targets.shape
    if is_square and step.is_built_in and is_user_code(step.name):
        axis = "last" if first.ndim == 3 else "second"
        warnings.append(f"the {axis} axis of {scored} is taken for the classes; to choose, set workload.loss")
    if spare and step.info.has_class_labels and not used.parameters <= history.parameters:
        classes = f"the labels have {step.info.num_classes} classes"
        warnings.append(f"{scored} is scored, but {classes} and the loss uses further layers; to choose, {_HINT}")
    return warnings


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


def list_written_parameters(step: Step, sample: Batch) -> dict[str, bool]:
    """Return the parameters that a step changes, and whether each is trainable. The model is unusable afterwards."""
    net = step.module
    with perturb_parameters(net), suppress(UserCodeError):  # a constraint may not bind on the initial values
        before = {name: _summarise(parameter) for name, parameter in net.named_parameters()}
        result = step.run_copy(sample)
        with suppress(UserCodeError, RuntimeError):  # the loss may be undefined for these parameters
            step.compute_loss(result).backward()
        return {
            name: parameter.requires_grad
            for name, parameter in net.named_parameters()
            if name in before and not torch.equal(_summarise(parameter), before[name])
        }
    return {}


def iter_state_warnings(net: nn.Module, written: dict[str, bool]) -> Iterator[str]:
    """Yield warnings about state that is not kept or shared as in PyTorch. See `list_written_parameters`."""
    if any(isinstance(layer, nn.SyncBatchNorm) and layer.training for layer in net.modules()):
        problem = "SyncBatchNorm is not synchronised, so each worker uses the statistics of its own batch"
        yield f"{problem}; use GroupNorm if the workers' data differ"
    for name, is_trainable in list(written.items())[:1]:
        effect = "are not sent or saved"
        if is_trainable:
            effect = "last in local steps, but not in algorithms that work with gradients, such as SSGD"
        problem = f'changes that the model makes to its parameters, such as "{name}", {effect}'
        yield f"{problem}; for a constraint, use torch.nn.utils.parametrize"


def _summarise(parameter: nn.Parameter) -> torch.Tensor:
    """Return a value that changes with a parameter. Frozen parameters may be too large to copy."""
    values = parameter.detach()
    return (values if parameter.requires_grad else values.sum()).nan_to_num()
