"""The workload's optimiser as a `torch.optim.Optimizer`, whose steps also clip the gradient and follow the schedule."""

from collections.abc import Callable
from contextlib import nullcontext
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


def build_optimiser(objective: Objective, module: nn.Module, locate: Locate) -> Optimizer:
    """Return a new optimiser for a module."""
    workload = objective.workload
    if not workload.has_torch_optimiser:
        optimiser = _build_equivalent(workload, [p for p in module.parameters() if p.requires_grad])
    elif len(parts := configure(workload, module).optimisers) == 1 and workload.optimiser != MUON:
        (optimiser,) = parts
    else:
        widens = workload.optimiser == MUON and has_slow_products(objective.torch_net.device)
        optimiser = Combined(parts, widens_products=widens)
    hook = _BeforeStep(objective, optimiser, locate)
    if workload.has_lr_schedule or workload.clip is not None:
        optimiser.register_step_pre_hook(hook)
    return optimiser


def _build_equivalent(workload: Workload, parameters: list[nn.Parameter]) -> Optimizer:
    """Return PyTorch's implementation of a built-in optimiser."""
    name = workload.optimiser
    options: dict[str, Any] = {"lr": workload.lr, "weight_decay": workload.weight_decay}
    if name in ("sgd", "nesterov"):
        is_nesterov = name == "nesterov" and workload.momentum > 0
        return torch.optim.SGD(parameters, momentum=workload.momentum, nesterov=is_nesterov, **options)
    if name in ("adam", "adamw"):
        return (torch.optim.Adam if name == "adam" else torch.optim.AdamW)(parameters, betas=workload.betas, **options)
    raise ComputeError(f'PyTorch has no {name}; give this algorithm another optimizer, such as "optimizer: sgd"')


class _BeforeStep:
    """Hook that clips the gradient, and sets the rate of each group whose rate the loop has never set."""

    def __init__(self, objective: Objective, optimiser: Optimizer, locate: Locate) -> None:
        self._objective, self._locate = objective, locate
        self._rates: list[float | None] = [group["lr"] for group in optimiser.param_groups]
        """The rate that each group was given last, or None if the loop sets it."""
        self._apply_schedule(optimiser)

    def __call__(self, optimiser: Optimizer, *_: object) -> None:
        workload = self._objective.workload
        if workload.clip is not None:
            parameters = [parameter for group in optimiser.param_groups for parameter in group["params"]]
            nn.utils.clip_grad_norm_(parameters, workload.clip)
        if workload.has_lr_schedule:
            self._apply_schedule(optimiser)

    def _apply_schedule(self, optimiser: Optimizer) -> None:
        objective = self._objective
        lr, samples = self._locate()
        scheduled: list[dict[str, Any]] = [{"lr": lr} for _ in self._rates]
        if objective.workload.has_torch_optimiser:
            if len(scheduled) != len(list_groups(objective.stepper.configuration.optimisers)):
                raise ComputeError("the workload's optimiser has other groups for this module; pass the whole model")
            objective.stepper.schedule.apply(scheduled, samples // objective.global_batch_size, lr)
        for index, (group, settings) in enumerate(zip(optimiser.param_groups, scheduled, strict=False)):
            if group["lr"] != self._rates[index]:
                self._rates[index] = None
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
