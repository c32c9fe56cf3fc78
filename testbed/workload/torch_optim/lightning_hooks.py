"""A trial of the hooks that Lightning's `Trainer` calls, but a run does not.

A hook is harmless if it only logs. Each is called in the order of `Trainer.fit`, and must leave the parameters, their
gradients, the optimisers' settings and the gradient of a fixed batch as they were.
"""

import time
from collections.abc import Callable, Iterator
from contextlib import suppress
from copy import deepcopy
from functools import partial
from typing import Any

import torch

from testbed.usercode.errors import UserCodeError
from testbed.workload.backends.pytorch import TorchBackend
from testbed.workload.seeding import seed_global_rngs
from testbed.workload.steps.lightning import LightningStep, SkippedBatch
from testbed.workload.steps.lightning_methods import overrides
from testbed.workload.steps.observation import copy_batch
from testbed.workload.torch_optim.factory import list_groups

_SET_UP = ("setup", "configure_model", "on_fit_start", "on_train_start")
_GRADIENT_HOOKS = ("on_after_backward", "on_before_optimizer_step", "configure_gradient_clipping")
_OPTIMISER_HOOKS = ("optimizer_step", "optimizer_zero_grad", "lr_scheduler_step")
_EPOCH_END = ("on_validation_epoch_end", "on_validation_end", "on_train_epoch_end")
_HOOKS = (
    *_SET_UP, *_GRADIENT_HOOKS, *_OPTIMISER_HOOKS, *_EPOCH_END, "on_train_epoch_start", "on_train_batch_start",
    "on_before_zero_grad", "on_before_backward", "backward", "on_train_batch_end", "configure_callbacks",
)  # fmt: skip
_LOGGING_CALLBACKS = ("Checkpoint", "Monitor", "Summary", "ProgressBar")
"""Endings of the names of Lightning's callbacks that do not affect training."""
_FIXES = {
    **dict.fromkeys(_SET_UP, "move its code to __init__"),
    **dict.fromkeys(_GRADIENT_HOOKS, "remove it; to clip gradients, set workload.clip"),
    **dict.fromkeys(_OPTIMISER_HOOKS, "move its code to an optimiser or a scheduler"),
}
_DEFAULT_FIX = "remove it, or move its code to training_step, which can read global_step and current_epoch"
SWEEP_TIME = 3.0
"""Seconds for which the hooks of later epochs are tried."""
LARGE_GRADIENT = 1e6
"""A gradient that any clipping would change."""


class HookError(UserCodeError):
    """Raised if a hook would change training."""


def has_hooks(module: torch.nn.Module) -> bool:
    """Return whether a module defines any hook that a run does not call."""
    return any(overrides(module, name) for name in _HOOKS)


class HookTrial:
    """An imitation of `Trainer.fit` on one batch. It modifies the backend's module."""

    def __init__(self, net: TorchBackend, uses_own_optimiser: bool) -> None:
        assert isinstance(net.step, LightningStep)
        self._net = net
        self._step = net.step
        self._module: Any = net.module
        self._trainer = net.step.trainer
        self._uses_own_optimiser = uses_own_optimiser
        if uses_own_optimiser:
            self._optimisers = self._trainer.optimizers
        else:  # whatever a hook does to the module's optimiser is replaced with it
            self._optimisers = [torch.optim.SGD(net.parameters.values(), lr=1e-3)]
        self._callbacks: list[Any] = []
        self._succeeded: set[str] = set()
        self._errors: dict[str, str] = {}
        self._is_repeatable = _are_equal(self._compute_gradient(), self._compute_gradient())

    def run(self) -> dict[str, str]:
        """Try all hooks, and return the error of each that never succeeded.

        Raises:
            HookError: If one changes training.
        """
        self._add_callbacks()
        self._check_scheduler_hook()
        for name in _SET_UP:
            self._try(name, *(["fit"] if name == "setup" else []))
        last = self._trainer.max_epochs - 1
        for epoch in range(3):
            self._run_epoch(epoch)
        self._sweep_epochs(range(3, last))
        self._run_epoch(last)
        return {name: error for name, error in self._errors.items() if name not in self._succeeded}

    def _add_callbacks(self) -> None:
        if not overrides(self._module, "configure_callbacks"):
            return
        with self._step.attribute_errors():
            callbacks = self._module.configure_callbacks() or []
        for callback in callbacks if isinstance(callbacks, (list, tuple)) else [callbacks]:
            built_in = next(filter(_is_lightning_class, type(callback).__mro__), object).__name__
            if built_in in ("Callback", "object"):
                self._callbacks.append(callback)
            elif not built_in.endswith(_LOGGING_CALLBACKS):
                raise self._refuse(f"the callback {type(callback).__name__} of configure_callbacks", "remove it")

    def _check_scheduler_hook(self) -> None:
        has_scheduler = self._uses_own_optimiser and self._trainer.lr_scheduler_configs
        if has_scheduler and overrides(self._module, "lr_scheduler_step"):
            raise self._refuse("lr_scheduler_step", "use a scheduler whose step takes no argument")

    def _run_epoch(self, epoch: int) -> None:
        trainer = self._trainer
        trainer.training_samples = trainer.evaluation_samples = epoch * trainer.epoch_size
        self._try("on_train_epoch_start")
        for index in range(2):
            self._run_step(index)
            trainer.training_samples += trainer.step_size
        trainer.training_samples = epoch * trainer.epoch_size
        with self._net.buffers.evaluation_mode(), suppress(Exception):  # its outputs may be what the hooks log
            self._module.on_validation_epoch_start()
            self._module.validation_step(self._step.training_method.batch, 0)
        for name in _EPOCH_END:
            self._try(name)

    def _sweep_epochs(self, epochs: range) -> None:
        """Call the hooks of many epochs without training, since one may act in a certain epoch only."""
        for name in ("on_train_epoch_start", "on_train_epoch_end"):
            for label, hook in self._iter_hooks(name):
                self._observe(name, label, partial(self._call_in_epochs, hook, epochs))

    def _call_in_epochs(self, hook: Callable[[], object], epochs: range) -> None:
        samples = self._trainer.training_samples
        deadline = time.process_time() + SWEEP_TIME
        for epoch in epochs:
            self._trainer.training_samples = epoch * self._trainer.epoch_size
            with suppress(Exception):  # it may lack the outputs of any steps
                hook()
            if time.process_time() > deadline:
                break
        self._trainer.training_samples = samples

    def _run_step(self, index: int) -> None:
        optimiser = self._optimisers[0]
        batch = self._step.training_method.batch
        self._try("on_train_batch_start", batch, index)
        if (loss := self._compute_loss()) is None:
            return
        self._try("on_before_zero_grad", optimiser)
        self._try("on_before_backward", loss)
        self._set_gradients([torch.full_like(p, LARGE_GRADIENT) for p in self._net.parameters.values()])
        for name in _GRADIENT_HOOKS:
            self._try(name, *([] if name == "on_after_backward" else [optimiser]))
        self._compare_backward()
        self._set_gradients(self._compute_gradient())
        if self._uses_own_optimiser:
            self._compare_optimiser_hooks(index)
        for item in self._optimisers:
            item.step()
        self._try("on_train_batch_end", {"loss": loss.detach()}, batch, index)

    def _compare_backward(self) -> None:
        if overrides(self._module, "backward"):
            expected = self._compute_gradient()
            self._net.module.zero_grad()
            self._call("backward", partial(self._module.backward, self._compute_loss()))
            if self._is_repeatable and not _are_equal(expected, [p.grad for p in self._net.parameters.values()]):
                raise self._refuse("backward", _DEFAULT_FIX)

    def _compare_optimiser_hooks(self, index: int) -> None:
        """Check that the hooks which replace the optimiser's methods do the same as those."""
        optimiser = self._optimisers[0]
        position = self._trainer.current_epoch, index, optimiser
        cases: dict[str, tuple[Callable[[], object], tuple[Any, ...]]] = {
            "optimizer_step": (optimiser.step, (*position, lambda: None)),
            "optimizer_zero_grad": (optimiser.zero_grad, position),
        }
        for name, (method, arguments) in cases.items():
            if overrides(self._module, name):
                hook = partial(self._call, name, partial(getattr(self._module, name), *arguments))
                if not _are_equal(self._try_update(method), self._try_update(hook)):
                    raise self._refuse(name, _FIXES[name])

    def _try_update(self, update: Callable[[], object]) -> list[Any]:
        """Return the state after an update, and undo it."""
        parameters = list(self._net.parameters.values())
        values = [p.detach().clone() for p in parameters]
        gradients = [p.grad if p.grad is None else p.grad.clone() for p in parameters]
        optimiser_state = deepcopy(self._optimisers[0].state_dict())
        update()
        state = self._get_state()
        for parameter, value in zip(parameters, values, strict=True):
            parameter.detach().copy_(value)
        self._set_gradients(gradients)
        self._optimisers[0].load_state_dict(optimiser_state)
        return state

    def _iter_hooks(self, name: str) -> Iterator[tuple[str, Callable[..., Any]]]:
        """Yield the label and the function of each hook with a name, of the module and of its callbacks."""
        for callback in self._callbacks:
            owner = next((cls for cls in type(callback).__mro__ if name in vars(cls)), None)
            if owner is not None and not _is_lightning_class(owner):
                yield f"{owner.__name__}.{name}", partial(getattr(callback, name), self._trainer, self._module)
        if overrides(self._module, name):
            yield name, getattr(self._module, name)

    def _try(self, name: str, *arguments: Any) -> None:
        for label, hook in self._iter_hooks(name):
            self._observe(name, label, partial(hook, *arguments))

    def _observe(self, name: str, label: str, hook: Callable[[], object]) -> None:
        gradient = self._compute_gradient()
        state = self._get_state()
        result = self._call(label, hook)
        if "validation" in name:  # the trainer restores the mode
            self._net.buffers.train()
        stops = self._trainer.should_stop or (name == "on_train_batch_start" and result == -1)
        if stops or not _are_equal(state, self._get_state()):
            raise self._refuse(label, _FIXES.get(name, _DEFAULT_FIX))
        if self._is_repeatable and not _are_equal(gradient, self._compute_gradient()):
            raise self._refuse(label, _FIXES.get(name, _DEFAULT_FIX))

    def _call(self, label: str, hook: Callable[[], object]) -> object:
        try:
            result = hook()
        except Exception as error:  # a hook that logs may need more of a trainer than the stand-in has
            self._errors.setdefault(label, f"{type(error).__name__}: {error}")
            return None
        self._succeeded.add(label)
        return result

    def _refuse(self, label: str, fix: str) -> HookError:
        return HookError(f"{self._step.name}: {label} changes training, but only Lightning's Trainer calls it; {fix}")

    def _compute_loss(self) -> torch.Tensor | None:
        with seed_global_rngs(0), suppress(SkippedBatch):
            return self._step.compute_loss(self._step.run(*copy_batch(self._net.sample)))
        return None

    def _compute_gradient(self) -> list[Any]:
        parameters = list(self._net.parameters.values())
        buffers = [(buffer, buffer.clone()) for buffer in self._net.module.buffers()]
        loss = self._compute_loss()
        gradients: list[Any] = [None] * len(parameters)
        if loss is not None:
            gradients = [*torch.autograd.grad(loss, parameters, allow_unused=True)]
        for buffer, value in buffers:
            buffer.detach().copy_(value)
        return [item if item is None else item.to_dense().contiguous() for item in gradients]

    def _set_gradients(self, gradients: list[Any]) -> None:
        for parameter, gradient in zip(self._net.parameters.values(), gradients, strict=True):
            parameter.grad = gradient

    def _get_state(self) -> list[Any]:
        """Return copies of all that a step of the optimisers depends on."""
        state: list[Any] = []
        for parameter in self._net.module.parameters():
            if parameter.requires_grad:
                has_gradient = parameter.grad is not None and parameter.grad.any()
                state += [id(parameter), parameter.detach().clone(), parameter.grad.clone() if has_gradient else None]  # type: ignore[union-attr]
        for group in list_groups(self._optimisers):
            state += [repr(sorted({**group, "params": len(group["params"])}.items()))]
        return state


def _is_lightning_class(cls: type) -> bool:
    return cls.__module__.partition(".")[0] in ("lightning", "pytorch_lightning")


def _are_equal(first: list[Any], second: list[Any]) -> bool:
    return len(first) == len(second) and all(map(_is_equal, first, second, strict=True))


def _is_equal(first: Any, second: Any) -> bool:
    if isinstance(first, torch.Tensor) and isinstance(second, torch.Tensor):
        return first.shape == second.shape and torch.allclose(first, second, rtol=1e-6, atol=0, equal_nan=True)
    return type(first) is type(second) and bool(first == second)
