"""The workload's optimiser as a `torch.optim.Optimizer`, whose steps also clip the gradient and follow the schedule."""

from collections.abc import Callable, Iterable
from contextlib import ExitStack, nullcontext
from functools import partial
from typing import Any

import torch
from torch import nn
from torch.optim import Optimizer

from testbed.api import ComputeError
from testbed.spec.run import Workload
from testbed.spec.training import MUON
from testbed.workload.objective import Objective
from testbed.workload.torch_optim.bfloat16 import Float32Products, has_slow_products
from testbed.workload.torch_optim.factory import configure, list_groups

type Locate = Callable[[], tuple[float, int]]
"""Function that returns the current learning rate, and the samples of all workers."""


def build_optimiser(
    objective: Objective, model: nn.Module | Iterable[Any], locate: Locate, on_own_rate: Callable[[], None]
) -> Optimizer:
    """Return a new optimiser for a module or some parameters. It calls `on_own_rate` if the loop sets a rate."""
    workload = objective.workload
    if not workload.has_torch_optimiser:
        optimiser = _build_equivalent(workload, model.parameters() if isinstance(model, nn.Module) else model)
    elif len(parts := _configure(objective, model)) == 1 and workload.optimiser != MUON:
        (optimiser,) = parts
    else:
        widens = workload.optimiser == MUON and has_slow_products(objective.torch_net.device)
        optimiser = Combined(parts, widens_products=widens)
    if workload.has_lr_schedule:
        schedule = _Schedule(objective, optimiser, locate, on_own_rate)
        optimiser.register_step_pre_hook(schedule.apply)
        optimiser.register_load_state_dict_post_hook(schedule.adopt_rates)
    if workload.clip is not None:
        optimiser.register_step_pre_hook(partial(_clip, workload.clip))
    return optimiser


def _configure(objective: Objective, model: nn.Module | Iterable[Any]) -> list[Optimizer]:
    """Return the workload's PyTorch optimisers. They include the parameters that the loop has frozen for now."""
    if not isinstance(model, nn.Module):
        parameters = list(model)
        if not all(isinstance(item, nn.Parameter) for item in parameters):
            problem = f"build_optimiser cannot give {objective.workload.optimiser} parameter groups or plain tensors"
            raise ComputeError(f"{problem}; pass a module, or instances of nn.Parameter")
        model = nn.ParameterList(parameters)
    frozen = {name for name, p in objective.torch_net.module.named_parameters() if not p.requires_grad}
    with ExitStack() as stack:
        for name, parameter in model.named_parameters():
            if name not in frozen and parameter.is_floating_point():
                stack.callback(parameter.requires_grad_, parameter.requires_grad)
                parameter.requires_grad_()
        return configure(objective.workload, model).optimisers


def _clip(max_norm: float, optimiser: Optimizer, arguments: tuple[Any, ...], options: dict[str, Any]) -> Any:
    """Clip the gradient before a step, or after the step's closure has computed it."""
    parameters = [parameter for group in optimiser.param_groups for parameter in group["params"]]
    closure = arguments[1] if len(arguments) > 1 else options.get("closure")
    if closure is None:
        nn.utils.clip_grad_norm_(parameters, max_norm)
        return None

    def compute_clipped() -> Any:
        loss = closure()
        nn.utils.clip_grad_norm_(parameters, max_norm)
        return loss

    return (optimiser, compute_clipped, *arguments[2:]), {key: options[key] for key in options.keys() - {"closure"}}


def _build_equivalent(workload: Workload, parameters: Iterable[Any]) -> Optimizer:
    """Return PyTorch's implementation of a built-in optimiser."""
    name = workload.optimiser
    options: dict[str, Any] = {"lr": workload.lr, "weight_decay": workload.weight_decay}
    if name in ("sgd", "nesterov"):
        is_nesterov = name == "nesterov" and workload.momentum > 0
        return torch.optim.SGD(parameters, momentum=workload.momentum, nesterov=is_nesterov, **options)
    if name in ("adam", "adamw"):
        return (torch.optim.Adam if name == "adam" else torch.optim.AdamW)(parameters, betas=workload.betas, **options)
    raise ComputeError(f'PyTorch has no {name}; give this algorithm another optimizer, such as "optimizer: sgd"')


class _Schedule:
    """Hooks that set the rate of each group whose rate the loop has never set."""

    def __init__(
        self, objective: Objective, optimiser: Optimizer, locate: Locate, on_own_rate: Callable[[], None]
    ) -> None:
        self._objective, self._locate, self._on_own_rate = objective, locate, on_own_rate
        self._rates: list[float | None] = [group["lr"] for group in optimiser.param_groups]
        """The rate that each group was given last, or None if the loop sets it."""
        if not objective.workload.has_torch_optimiser:
            self._rates = [objective.workload.lr] * len(self._rates)
        self.apply(optimiser)

    def adopt_rates(self, optimiser: Optimizer) -> None:
        """Keep following the schedule after `load_state_dict`, which restores earlier rates."""
        groups = zip(self._rates, optimiser.param_groups, strict=False)
        self._rates = [None if rate is None else group["lr"] for rate, group in groups]

    def apply(self, optimiser: Optimizer, *_: object) -> None:
        """Set the rates of the next step."""
        objective = self._objective
        lr, samples = self._locate()
        self._rates += [optimiser.defaults.get("lr")] * (len(optimiser.param_groups) - len(self._rates))  # added groups
        scheduled: list[dict[str, Any]] = [{"lr": lr} for _ in self._rates]
        if objective.workload.has_torch_optimiser:
            if len(scheduled) != len(list_groups(objective.stepper.configuration.optimisers)):
                raise ComputeError("the workload's optimiser has other groups for this module; pass the whole model")
            objective.stepper.schedule.apply(scheduled, samples // objective.global_batch_size, lr)
        for index, (group, settings) in enumerate(zip(optimiser.param_groups, scheduled, strict=False)):
            if group["lr"] != self._rates[index]:
                self._rates[index] = None
                self._on_own_rate()
                del settings["lr"]
            else:
                self._rates[index] = settings["lr"]
            group.update(settings)


class Combined(Optimizer):
    """Several optimisers as one, which has the groups and the state of all."""

    def __init__(self, parts: list[Optimizer], *, widens_products: bool) -> None:
        super().__init__(list_groups(parts), {})
        self._parts = parts
        self._widens_products = widens_products

    def step(self, closure: Callable[[], Any] | None = None) -> Any:
        loss = None if closure is None else closure()
        groups = iter(self.param_groups)
        for part in self._parts:
            # `load_state_dict` replaces both objects.
            part.param_groups = [next(groups) for _ in part.param_groups]
            part.state = self.state
            is_widened = self._widens_products and isinstance(part, torch.optim.Muon)
            with Float32Products() if is_widened else nullcontext():
                part.step()
        return loss
