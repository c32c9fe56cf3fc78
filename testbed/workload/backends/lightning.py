"""The step of a Lightning module, whose own methods give the loss. Lightning itself is never imported."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Mapping
from contextlib import suppress
from functools import partial
from operator import methodcaller
from typing import Any, TypeAlias

import torch
from torch import nn

from testbed.usercode.errors import UserCodeError, describe_type
from testbed.workload.backends.buffers import Buffers
from testbed.workload.backends.calling import bind_forward, get_logits, to_device
from testbed.workload.backends.criterion import Criterion, OutputError, Task
from testbed.workload.backends.inferred_step import InferredStep
from testbed.workload.backends.lightning_methods import (
    CROSS_ENTROPY,
    Method,
    Observed,
    are_close,
    find_predictor,
    has_later_logits,
    has_parameters,
    have_same_scale,
    record_modules,
    uses_labels_in_logits,
)
from testbed.workload.backends.observation import (
    Ancestry,
    LabelTracker,
    copy_batch,
    have_equal_values,
    list_tensors,
    observe_activation,
    perturb_parameters,
    preserve_parameters,
)
from testbed.workload.backends.step import Batch, StepResult
from testbed.workload.rescorings import Rescoring
from testbed.workload.seeding import seed_global_rngs

OPTIMISER_NOTE = "the algorithm replaces the optimiser of configure_optimizers, and Lightning's hooks are not called"
NUM_DRAWS = 32
"""Number of seeds with which `training_step` is tried, since it may augment only some batches."""
NUM_SCALE_DRAWS = 4
NOISE_SCALE = 0.01
"""Noise on the parameters in those trials, without which a last layer of zeros would hide the inputs."""
Run: TypeAlias = Callable[[Any, Any], StepResult]
Predict: TypeAlias = Callable[[Any, Any], Any]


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

    It evaluates with `validation_step` if its loss can be observed. Otherwise, it keeps `training_step`, unless that
    alters a classifier's inputs or logits. If `training_step` cannot run without a trainer, the module is treated like
    any other, with a warning.
    """

    _uses_training_step = True
    _predictor: nn.Module | None = None
    _training: Method
    _validation: Method
    _train: Run
    _evaluate: Run
    _trial_batch: Batch

    @property
    def is_explicit(self) -> bool:
        return self._uses_training_step

    def run(self, inputs: Any, labels: Any) -> StepResult:
        if not self._uses_training_step:
            return super().run(inputs, labels)
        run = self._train if self.module.training else self._evaluate
        with self.attribute_errors():
            return run(*to_device((inputs, labels), self.device))

    def _run_training_step(self, inputs: Any, labels: Any) -> StepResult:
        observed = self._training.run(inputs, labels, [self._predictor])
        return _make_result(_get_training_loss(observed), observed.get_output(self._predictor), labels)

    def start(self, sample: Batch) -> StepResult:
        self._training = Method(self.module, "training_step", batch_index=0)
        self._validation = Method(self.module, "validation_step", batch_index=1)  # batch 0 often logs images
        self._train = self._run_training_step
        self._evaluate = self._run_training_step
        try:
            inputs, labels = to_device(copy_batch(sample), self.device)
            with self.attribute_errors(), LabelTracker(labels) as tracker:
                observed = self._training.run(inputs, labels, [self.module, *self.module.children()])
                loss = _get_training_loss(observed)
            self._predictor, _ = find_predictor(observed, loss, tracker)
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
        source = "forward"
        evaluated = first
        if self._uses_training_step:
            self._trial_batch = self.read_second(sample)
            with buffers.evaluation_mode():
                self._evaluate, source = self._choose_evaluation(sample, first)
                if self._evaluate != self._run_training_step:
                    evaluated = self.run_traced(sample)
        self.notes.insert(0, f"the module is evaluated with {source}")
        self._train = self._evaluate  # training needs only its loss, so the evaluation decides what is scored
        super().calibrate(sample, evaluated, buffers, further)
        self._train = self._run_training_step
        if self._uses_training_step and first.loss is not None and not self.is_default_loss(first.loss, first):
            self.rescorings.append(Rescoring.IGNORED_STEP)

    def list_rescorings(self) -> list[str]:
        rescorings = super().list_rescorings()
        if self._evaluate == self._run_training_step:
            return rescorings
        with suppress(UserCodeError), perturb_parameters(self.module, scale=NOISE_SCALE):
            for seed in range(NUM_DRAWS):
                old = self._try(self._run_training_step, seed)
                new = self._try(self._evaluate, seed)
                if not are_close(old.predictions, new.predictions):  # so training through forward was wrong too
                    return [*rescorings, Rescoring.TRAINING_STEP, Rescoring.IGNORED_STEP]
                if not are_close(old.loss, new.loss):
                    return [*rescorings, Rescoring.TRAINING_STEP]
        return rescorings

    def _try(self, function: Callable[[Any, Any], Any], seed: int = 0) -> Any:
        """Call a function on the trial batch."""
        with seed_global_rngs(seed), self.attribute_errors():
            return function(*to_device(copy_batch(self._trial_batch), self.device))

    def _observe(self, method: Method, batch: Batch) -> tuple[Observed, LabelTracker]:
        inputs, labels = to_device(copy_batch(batch), self.device)
        with self.attribute_errors(), LabelTracker(labels) as tracker:
            return method.observe(inputs, labels), tracker

    def _fits(self, logits: Any, labels: Any) -> bool:
        return logits is not None and self.count_spare_classes(logits, to_device(labels, self.device)) is not None

    def _choose_evaluation(self, sample: Batch, first: StepResult) -> tuple[Run, str]:
        """Return the function that evaluates a batch, and its description."""
        validation = self._observe_validation()
        if validation and (run := self._follow_validation(*validation, first)):
            return run, "validation_step"
        if self._predictor is None or not self._alters_classifier():
            return self._run_training_step, "training_step"
        candidates: dict[str, Predict] = {}
        if validation:  # which may normalise the inputs before `forward`
            predictor = self._guess_predictor(validation[0])
            candidates["the outputs in validation_step"] = partial(self._predict_in_validation, predictor)
        forward = bind_forward(self.module, *sample)
        if not self._rescales_inputs(forward):
            candidates["forward"] = lambda inputs, labels: get_logits(forward(inputs))
        for name, predict in candidates.items():
            with suppress(UserCodeError):
                if (run := self._add_default_loss(predict, first)) and self._is_trained(run, first):
                    return run, f"{name} and the default loss, as training_step alters the inputs or logits"
        problem = "the test set goes through training_step, which alters the inputs or logits"
        self.warnings.append(f'{problem}; add a validation_step that logs "val_loss"')
        return self._run_training_step, "training_step"

    def _observe_validation(self) -> tuple[Observed, LabelTracker] | None:
        """Observe `validation_step`, with gradients unless it fails with them. It may also need a trainer."""
        with suppress(UserCodeError), torch.enable_grad():
            return self._observe(self._validation, self._trial_batch)
        with suppress(UserCodeError), self.attribute_errors():  # this hook may create a list for the outputs
            methodcaller("on_validation_epoch_start")(self.module)
        with suppress(UserCodeError):
            return self._observe(self._validation, self._trial_batch)
        return None

    def _predict_in_validation(self, predictor: nn.Module | None, inputs: Any, labels: Any) -> Any:
        return self._validation.observe(inputs, labels).get_output(predictor, 0)

    def _guess_predictor(self, observed: Observed) -> nn.Module | None:
        """Return the module whose outputs are the predictions, for a call without gradients."""
        labels = self._trial_batch[1]
        if self._predictor is None or self._fits(observed.get_output(self._predictor, 0), labels):
            return self._predictor
        fitting = (module for module, logits in observed.outputs[::-1] if self._fits(logits, labels))
        return next(filter(has_parameters, fitting), self._predictor)

    def _follow_validation(self, observed: Observed, tracker: LabelTracker, first: StepResult) -> Run | None:
        """Return a function that evaluates with `validation_step`, or None if that does not show the loss."""
        if not (name := observed.find_loss_name()):
            return None
        loss = observed.numbers[name]
        if name == CROSS_ENTROPY:
            with suppress(UserCodeError):  # it may be only one term of the loss that both methods share
                if any(are_close(call.result, loss) for call in self._try(self._training.observe).calls):
                    return None
        traced = loss if loss.requires_grad else observed.numbers.get(CROSS_ENTROPY, loss)
        if traced.requires_grad:
            predictor, positions = find_predictor(observed, traced, tracker)
        else:
            predictor, positions = self._guess_predictor(observed), [0]
        uses_scores = has_later_logits(observed, tracker, predictor, positions)

        def run(inputs: Any, labels: Any) -> StepResult:
            observed = self._validation.observe(inputs, labels)
            if name not in observed.numbers:  # it skips this batch, for example for lack of labels
                return self._run_training_step(inputs, labels)
            logits = observed.calls[0].scores if uses_scores else observed.get_output(predictor, positions[-1])
            return _make_result(observed.numbers[name], logits, labels)

        with suppress(UserCodeError):
            result = self._try(run)
            had_predictions = self._fits(first.predictions, first.targets)
            if self._is_trained(run, first) and (self._fits(result.predictions, result.targets) or not had_predictions):
                return run
        return None

    def _is_trained(self, run: Run, first: StepResult) -> bool:
        """Return whether a function uses the trained parameters, rather than a moving average that a hook updates."""
        assert first.loss is not None
        trained = Ancestry(first.loss).parameters
        before = self._try(run).loss
        with preserve_parameters(self.module):
            for parameter in self.module.parameters():
                if id(parameter) in trained:
                    parameter.data.normal_()
            return not torch.equal(before, self._try(run).loss)

    def _alters_classifier(self) -> bool:
        """Return whether `training_step` mixes samples, or gives logits that depend on chance or on the labels.

        Any other change of the inputs is taken for preprocessing, which the test set needs too.
        """
        inputs, labels = self._trial_batch
        if not self.info.num_classes or self.info.task == "regression":
            return False
        others = [tensor for tensor in list_tensors(inputs) if tensor is not labels or tensor is inputs]
        if any(have_equal_values(tensor, labels) for tensor in others):  # a denoiser or a masked language model
            return False
        has_one_label = self.info.has_sample_classes or self.info.multi_label
        has_tokens = not has_one_label and not any(tensor.is_floating_point() for tensor in others)
        with perturb_parameters(self.module, scale=NOISE_SCALE):
            try:
                traced, tracker = self._observe(self._training, self._trial_batch)
                first = self._try(self._training.observe, NUM_DRAWS)  # a tracker changes how attention rounds
            except UserCodeError:  # an adversarial attack needs gradients
                return True
            if has_one_label and uses_labels_in_logits(traced, self._predictor, tracker):
                return True
            for seed in range(NUM_DRAWS):
                other = self._try(self._training.observe, seed)
                pairs = zip(first.calls, other.calls, strict=False)
                if has_tokens and not all(have_equal_values(one.targets, two.targets) for one, two in pairs):
                    return False  # only the masked positions are predicted
                if not are_close(first.get_output(self._predictor), other.get_output(self._predictor)):
                    return not self._is_forward_random(other, seed)
        return False

    def _rescales_inputs(self, forward: Callable[[Any], Any]) -> bool:
        """Return whether `training_step` also normalises the inputs, so that `forward` cannot take the dataset's."""
        modules = [self.module, *filter(has_parameters, self.module.children())]
        with suppress(UserCodeError):
            plain = self._try(lambda inputs, _: record_modules(modules, partial(forward, inputs))).inputs
            draws = [self._try(self._training.observe, seed).inputs for seed in range(NUM_SCALE_DRAWS)]
            for key in (id(self.module), *plain):
                if key in plain and all(key in inputs for inputs in draws):
                    return not any(have_same_scale(plain[key], inputs[key]) for inputs in draws)
        return False

    def _is_forward_random(self, observed: Observed, seed: int) -> bool:
        """Return whether the random predictions of `training_step` are those of `forward`, as in a Bayesian model."""
        forward = bind_forward(self.module, *self._trial_batch)
        with suppress(UserCodeError):
            first, second = (self._try(lambda inputs, _: get_logits(forward(inputs)), seed + n) for n in (0, 1))
            outputs = (output for _, output in observed.outputs)
            return not are_close(first, second) and any(are_close(first, output) for output in outputs)
        return False

    def _add_default_loss(self, predict: Predict, first: StepResult) -> Run | None:
        """Return a function that evaluates some predictions, or None if they are not of the dataset's classes."""
        logits = self._try(predict)
        labels = to_device(self._trial_batch[1], self.device)
        if logits is None or not logits.is_floating_point():
            return None
        spare = self.count_spare_classes(logits, labels)
        if spare is None or (spare and logits.shape[1:] != first.predictions.shape[1:]):  # such as an embedding
            return None
        with suppress(UserCodeError):
            self.note_ignored_label(self._try(self._training.observe).calls)
        criterion = Criterion(self.info, "", self.ignore_index if self.ignored_label is None else self.ignored_label)
        prediction = criterion.require_prediction(logits, labels)
        class_axis = 0
        if prediction.task is Task.MULTI_CLASS:
            class_axis = -1 if logits.shape[-1] == prediction.logits.shape[-1] else 1
        criterion.activation = observe_activation(self.module, logits, partial(self._try, predict), class_axis)

        def run(inputs: Any, labels: Any) -> StepResult:
            logits = predict(inputs, labels)
            return _make_result(criterion(logits, labels), logits, labels)

        return run


def _make_result(loss: torch.Tensor, logits: torch.Tensor | None, labels: Any) -> StepResult:
    return StepResult({"loss": loss, "logits": logits}, logits, labels, loss)


def _get_training_loss(observed: Observed) -> torch.Tensor:
    returned = observed.returned
    loss = returned.get("loss") if isinstance(returned, Mapping) else returned
    if not isinstance(loss, torch.Tensor):
        raise OutputError(f"has a training_step that returns {describe_type(returned)}; expected a loss")
    return loss.mean() if loss.ndim else loss
