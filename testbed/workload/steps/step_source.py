"""Source of a `training_step` for a workload whose step cannot be inferred. Only source that runs is suggested."""

import inspect
import warnings
from collections.abc import Iterator, Mapping
from contextlib import suppress
from dataclasses import dataclass
from itertools import product
from pathlib import Path
from typing import Any

import torch
from torch import nn

from testbed.spec.run import IGNORE_INDEX, Workload
from testbed.spec.user_code import is_user_code
from testbed.usercode.loader import load_function, read_signature
from testbed.usercode.reference import Reference
from testbed.workload.datasets.base import DatasetInfo, Encoding
from testbed.workload.datasets.batches import TARGET_KEYS
from testbed.workload.steps.buffers import Buffers
from testbed.workload.steps.calling import list_outputs
from testbed.workload.steps.inferred_step import list_losses
from testbed.workload.steps.observation import Ancestry, LabelTracker, copy_batch, observe_activation
from testbed.workload.steps.step import Batch
from testbed.workload.steps.step_checks import find_broadcast
from testbed.workload.steps.user_step import UserStep


def suggest_step(workload: Workload, module: nn.Module, info: DatasetInfo, sample: Batch) -> str:
    """Return a step function with instructions, or an empty string if none is found. `sample` has the whole batch."""
    with warnings.catch_warnings(action="ignore"):
        source = _StepWriter(workload, module, info, sample).write()
    if not source:
        return ""
    files = (Reference.parse(name).file for name in (workload.loss, workload.model) if is_user_code(name))
    file = next(filter(None, files), Path("step.py"))
    setting = f'"training_step: {file}:training_step"'
    action = f'replace "loss" with {setting}' if workload.loss else f"set {setting}"
    return f"\nIf this step is what you mean, add it to {file.name} and {action} in workload:\n\n{source}"


@dataclass(frozen=True)
class _Forward:
    """Lines that define `targets` and `output`, and their result on the sample."""

    lines: list[str]
    output: Any
    targets: torch.Tensor
    tracker: LabelTracker
    num_classes: int
    """Number of classes of the targets, or 0 if it is unknown."""


class _StepWriter:
    """Search for a step over the ways to call a model, its outputs and the losses that apply."""

    def __init__(self, workload: Workload, module: nn.Module, info: DatasetInfo, sample: Batch) -> None:
        self._workload = workload
        self._module = module
        self._info = info
        self._sample = sample
        self._batch = sample[0] if info.lazy else sample
        self._buffers = Buffers(module)
        self._trainable = {id(parameter) for parameter in module.parameters() if parameter.requires_grad}
        self._globals: dict[str, Any] = {"torch": torch}
        self._imports = ["import torch"]
        self._loss_call = ""
        if is_user_code(workload.loss):
            source, _, name = workload.loss.rpartition(":")
            function = load_function(workload.loss)
            self._globals[name] = function
            self._loss_call = f"{name}()" if inspect.isclass(function) else name
            if not Reference.parse(workload.loss).file:
                self._imports.append(f"from {source} import {name}")

    def write(self) -> str:
        """Return the source of the first step that trains and scores the model, or an empty string."""
        for target, call in self._iter_calls():
            with suppress(Exception, SystemExit):  # most candidates fail in user code
                forward = self._run_forward(target, call)
                with self._buffers.evaluation_mode(), torch.enable_grad():
                    evaluated = [path for path, *_ in self._rank_outputs(self._run_forward(target, call))]
                for body in self._iter_bodies(forward, evaluated):
                    lines = ["def training_step(model, batch):", *self._imports, *forward.lines, *body]
                    source = "\n    ".join(lines)
                    if self._works(source):
                        return source
        return ""

    def _iter_calls(self) -> Iterator[tuple[str, str]]:
        """Yield pairs of expressions for the targets and for the call of the model."""
        batch = self._batch
        parameters = read_signature(self._module.forward).parameters
        fields = list_outputs(batch, "batch")
        keywords = [f"{name}=targets" for name in parameters if name in TARGET_KEYS]
        if isinstance(batch, torch.Tensor) or list(fields) == ["batch[0]"]:  # the inputs are their own targets
            (inputs,) = fields
            yield inputs, f"model({inputs})"
        if isinstance(batch, (tuple, list)):
            for index in reversed(range(1, len(batch))):
                inputs = ", ".join(f"batch[{position}]" for position in range(index))
                for arguments in (inputs, f"**{inputs}", f"*{inputs}"):
                    for keyword in keywords:
                        yield f"batch[{index}]", f"model({arguments}, {keyword})"
                    yield f"batch[{index}]", f"model({arguments})"
                if index == len(batch) - 1 == 1:
                    yield "batch[1]", "model(batch[0], targets)"
            return
        paths = {}
        for name in (*parameters, *TARGET_KEYS):
            if isinstance(batch, Mapping) and name in batch:
                paths[name] = f'batch["{name}"]'
            elif isinstance(getattr(batch, name, None), torch.Tensor):
                paths[name] = f"batch.{name}"
        named = [f"{name}={paths[name]}" for name in parameters if name in paths and name not in TARGET_KEYS]
        for target in [paths[name] for name in TARGET_KEYS if name in paths] or list(fields)[::-1]:
            others = [path for path in fields if path != target]
            for items in ([*named, *keywords], ["batch"], ["**batch"], [*others, *keywords], others[:1]):
                yield target, f"model({', '.join(items)})"

    def _run_forward(self, target: str, call: str) -> _Forward:
        info = self._info
        scope = {**self._globals, "model": self._module, "batch": copy_batch(self._batch)}
        is_label = not isinstance(self._batch, (tuple, list)) or target == f"batch[{len(self._batch) - 1}]"
        if is_label and not isinstance(eval(target, scope), torch.Tensor):
            target = f"torch.tensor([{list(info.class_names)}.index(name) for name in {target}])"
        scope["targets"] = eval(target, scope)
        with LabelTracker(scope["targets"]) as tracker:
            output = eval(call, scope)
        num_classes = 2 if info.binary_labels and not info.class_axis else info.num_classes
        lines = [f"targets = {target}", f"output = {call}"]
        return _Forward(lines, output, scope["targets"], tracker, num_classes if is_label else 0)

    def _iter_bodies(self, forward: _Forward, evaluated: list[str]) -> Iterator[list[str]]:
        """Yield the remaining lines of candidate steps. `evaluated` has the outputs that fit in evaluation mode."""
        numbers = list_losses(forward.output)
        own = [path for path, loss in numbers.items() if forward.tracker.depends_on_labels(loss)]
        if self._sample[1] is None:  # everything depends on the inputs, so that identifies no loss
            own = [path for path in own if Ancestry(numbers[path]).parameters >= self._trainable]
        totals = [path for path in own if sum(numbers[path] in Ancestry(numbers[other]) for other in own) == 1]
        penalties = "".join(f" + {path}" for path in numbers if path not in own)
        for path, scores, targets in self._rank_outputs(forward):
            if self._loss_call:
                arguments = product(("output", "predictions"), dict.fromkeys(["targets", targets]))
                losses = [f"{self._loss_call}({first}, {second})" for first, second in arguments]
            elif totals and not self._workload.loss:
                losses = [" + ".join(totals)]
            else:
                losses = [self._write_default_loss(forward, path, scores, targets) + penalties]
            selected = path
            if evaluated and path not in evaluated:
                selected = f"{path} if model.training else {evaluated[0]}"
            variable = "batch_loss" if "loss" in self._globals else "loss"
            for loss in losses:
                for reduction in ("", ".mean()"):
                    ending = f"return {variable}, predictions, {targets}"
                    yield [f"predictions = {selected}", f"{variable} = {loss}{reduction}", ending]

    def _rank_outputs(self, forward: _Forward) -> list[tuple[str, torch.Tensor, str]]:
        """Return the path and value of each output that fits the targets, with an expression for those."""
        ranked = []
        for path, scores in list_outputs(forward.output).items():
            if scores.ndim and scores.requires_grad and (fit := self._fit_targets(forward, scores)):
                spare, targets = fit
                ranked.append(((spare, -len(Ancestry(scores).parameters)), (path, scores, targets)))
        return [candidate for _, candidate in sorted(ranked, key=lambda item: item[0])]

    def _fit_targets(self, forward: _Forward, scores: torch.Tensor) -> tuple[int, str] | None:
        """Return the number of spare classes and an expression for matching targets, or None if there is none."""
        targets, num_classes = forward.targets, forward.num_classes
        is_elementwise = scores.squeeze().shape == targets.squeeze().shape
        width = 2 if is_elementwise else scores.shape[_get_class_axis(scores, targets)]
        text = "targets"
        if num_classes and self._info.encoding is Encoding.SIGNED:
            text = "(targets > 0).long()"
        elif self._info.encoding is Encoding.FROM_ONE and width == num_classes - 1:
            text = "(targets - 1)"
            num_classes -= 1
        if is_elementwise:
            if num_classes > 2 and not self._info.class_axis and self._info.task != "regression":
                return None
            text += "" if targets.dtype == scores.dtype and text == "targets" else ".float()"
            return 0, text + ("" if scores.shape == targets.shape else ".view_as(predictions)")
        if width < num_classes or scores.numel() != width * targets.numel():
            return None
        text += "" if targets.dtype == torch.int64 else ".long()"
        return width - num_classes, text + (".flatten()" if scores.ndim == 2 and targets.ndim > 1 else "")

    def _write_default_loss(self, forward: _Forward, path: str, scores: torch.Tensor, targets: str) -> str:
        def predict() -> Any:
            scope = {**self._globals, "model": self._module, "batch": copy_batch(self._batch)}
            exec("\n".join(forward.lines), scope)
            return eval(path, scope)

        loss = self._workload.loss
        outputs = "predictions"
        has_classes = scores.numel() > forward.targets.numel() or self._info.class_axis
        if loss in ("mse", "mae"):
            function = "mse_loss" if loss == "mse" else "l1_loss"
        elif has_classes and loss != "binary_cross_entropy":
            function = "cross_entropy"
            axis = _get_class_axis(scores, forward.targets)
            if observe_activation(self._module, scores, predict, axis) == "softmax":
                outputs += ".clamp(min=1e-7).log()"
            if axis == -1 and scores.ndim > 2:
                outputs += ".movedim(-1, 1)"
            if self._workload.ignore_index != IGNORE_INDEX:
                targets += f", ignore_index={self._workload.ignore_index}"
        elif loss or (self._info.task != "regression" and set(forward.targets.flatten().tolist()) <= {-1, 0, 1, 2}):
            is_probability = observe_activation(self._module, scores, predict)
            function = "binary_cross_entropy" if is_probability else "binary_cross_entropy_with_logits"
        else:
            return f"torch.nn.functional.mse_loss({outputs}, {targets}) / 2"
        return f"torch.nn.functional.{function}({outputs}, {targets})"

    def _works(self, source: str) -> bool:
        """Return whether a step trains its predictions, and can be scored."""
        scope = dict(self._globals)
        try:
            exec(source, scope)
            function = scope["training_step"]
            step = UserStep("step:step", self._module, self._info, self._workload.ignore_index, "cpu", function)
            first = step.start(self._sample)
            step.calibrate(self._sample, first, self._buffers, ())
            is_trained = Ancestry(first.predictions).parameters <= Ancestry(step.compute_loss(first)).parameters
            return is_trained and step.align(first) is not None and not find_broadcast(step, self._sample)
        except Exception, SystemExit:
            return False


def _get_class_axis(scores: torch.Tensor, targets: torch.Tensor) -> int:
    return 1 if scores.ndim > 3 or (scores.ndim == 3 and scores.shape[:2] != targets.shape[:2]) else -1
