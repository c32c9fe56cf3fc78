"""The step of a Lightning module, whose own `training_step` gives the loss. Lightning itself is never imported."""

from __future__ import annotations

import inspect
from collections.abc import Iterable, Mapping
from contextlib import ExitStack
from functools import partial
from typing import Any

import torch
from torch import nn

from testbed.usercode.errors import UserCodeError, describe_type
from testbed.workload.backends.buffers import Buffers
from testbed.workload.backends.calling import FirstSuccessful, get_logits, to_device
from testbed.workload.backends.criterion import OutputError
from testbed.workload.backends.cross_entropy import intercept
from testbed.workload.backends.inferred_step import InferredStep
from testbed.workload.backends.observation import Ancestry, LabelTracker, copy_batch
from testbed.workload.backends.step import Batch, StepResult

OPTIMISER_NOTE = "the algorithm replaces the optimiser of configure_optimizers, and Lightning's hooks are not called"


def is_lightning_module(module: nn.Module) -> bool:
    """Return whether a module is a `LightningModule` that defines `training_step`."""
    base = next((cls for cls in type(module).__mro__ if cls.__name__ == "LightningModule"), None)
    return base is not None and getattr(type(module), "training_step", None) is not vars(base).get("training_step")


def disable_logging(module: nn.Module) -> None:
    """Make a Lightning module's `log` and `log_dict` do nothing, as they need a trainer."""
    vars(module).update(log=_discard, log_dict=_discard)


def _discard(*args: Any, **kwargs: Any) -> None:
    """Accept any arguments."""


class LightningStep(InferredStep):
    """Step whose predictions are the last output that the loss uses, of `forward` or of a direct submodule.

    If `training_step` cannot run without a trainer, the module is treated like any other, with a warning.
    """

    _uses_training_step = True
    _predictor: nn.Module | None = None
    _call_step: FirstSuccessful

    @property
    def is_explicit(self) -> bool:
        return self._uses_training_step

    def start(self, sample: Batch) -> StepResult:
        self._call_step = FirstSuccessful([partial(self._call_training_step, unpack=flag) for flag in (True, False)])
        try:
            self._predictor = self._find_predictor(sample)
            return self.run_copy(sample)
        except UserCodeError as error:
            self._uses_training_step = False
            try:
                result = super().start(sample)
                self.criterion.require_prediction(result.output, result.targets)
            except UserCodeError:
                raise error from error.__cause__
            problem = f"the default loss replaces the module's training_step, which needs a trainer or fails ({error})"
            self.warnings.append(f"{problem}; to use its loss, set workload.training_step")
            return result

    def calibrate(self, sample: Batch, first: StepResult, buffers: Buffers, further: Iterable[Batch]) -> None:
        super().calibrate(sample, first, buffers, further)
        if self._uses_training_step and first.loss is not None and not self.is_default_loss(first.loss, first):
            self.rescorings.append("ignored the module's training_step")

    def _find_predictor(self, sample: Batch) -> nn.Module | None:
        """Return the module whose outputs are the predictions, or None if the loss does not use the labels."""
        inputs, labels = to_device(copy_batch(sample), self.device)
        modules = [self.module, *self.module.children()]
        with LabelTracker(labels) as tracker:
            loss, outputs = self._run_step(inputs, labels, modules)
        if not tracker.depends_on_labels(loss):
            return None
        used = Ancestry(loss)
        for module, output in outputs[::-1]:
            logits = get_logits(output)
            has_parameters = next(module.parameters(), None) is not None  # a loss module has none
            if logits is not None and logits in used and has_parameters:
                return module
        return None

    def run(self, inputs: Any, labels: Any) -> StepResult:
        if not self._uses_training_step:
            return super().run(inputs, labels)
        inputs, labels = to_device((inputs, labels), self.device)
        loss, outputs = self._run_step(inputs, labels, [] if self._predictor is None else [self._predictor])
        logits = get_logits(outputs[-1][1]) if outputs else None
        return StepResult({"loss": loss, "logits": logits}, logits, labels, loss)

    def _run_step(
        self, inputs: Any, labels: Any, modules: list[nn.Module]
    ) -> tuple[torch.Tensor, list[tuple[nn.Module, Any]]]:
        """Return the loss, and the outputs of some modules in the order in which they returned."""
        outputs: list[tuple[nn.Module, Any]] = []

        def record(module: nn.Module, args: tuple[Any, ...], output: Any) -> None:
            outputs.append((module, output))

        with self.attribute_errors(), ExitStack() as stack:
            for module in modules:
                if not isinstance(module, torch.jit.ScriptModule):
                    stack.enter_context(intercept(module, "forward", partial(record, module)))
            returned = self._call_step(inputs, labels)
            loss = returned.get("loss") if isinstance(returned, Mapping) else returned
            if not isinstance(loss, torch.Tensor):
                raise OutputError(f"has a training_step that returns {describe_type(returned)}; expected a loss")
        return loss.mean() if loss.ndim else loss, outputs

    def _call_training_step(self, inputs: Any, labels: Any, *, unpack: bool) -> Any:
        """Invert `split_batch`, which gives the same for `[a, b, y]` and `[(a, b), y]`, and for `[x]` and `x`."""
        batch: Any
        if labels is None:
            batch = [inputs] if unpack and isinstance(inputs, torch.Tensor) else inputs
        elif isinstance(inputs, tuple) and unpack:
            batch = [*inputs, labels]
        elif isinstance(inputs, (torch.Tensor, tuple, list)) or not unpack:
            batch = [inputs, labels]
        else:  # a dict or an object, which usually includes its labels
            batch = inputs
        function: Any = self.module.training_step
        takes_index = len(inspect.signature(function).parameters) > 1
        return function(batch, 0) if takes_index else function(batch)
