"""Creation of the optimisers and schedulers that `workload.optimizer` names."""

import inspect
import json
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from functools import partial
from typing import Any

import torch
from torch import nn
from torch.optim import Optimizer

from testbed.spec.run import Workload
from testbed.spec.training import MUON, OWN_OPTIMISER, TORCH_OPTIMISERS
from testbed.usercode.errors import UserCodeError, format_call_error
from testbed.usercode.loader import load_function, read_signature
from testbed.workload.steps.lightning_trainer import Configuration, OptimiserError

ADAMW_LR = 1e-3
"""Default rate of the tensors that Muon leaves to AdamW, which is PyTorch's default for AdamW."""


def list_groups(optimisers: list[Optimizer]) -> list[dict[str, Any]]:
    """Return the parameter groups of all optimisers."""
    return [group for optimiser in optimisers for group in optimiser.param_groups]


@contextmanager
def attribute_errors(workload: Workload, action: str) -> Iterator[None]:
    """Convert errors to messages that point to the optimiser's code."""
    try:
        yield
    except UserCodeError, torch.cuda.OutOfMemoryError:
        raise
    except (Exception, SystemExit) as error:
        name = workload.model if workload.optimiser == OWN_OPTIMISER else workload.optimiser
        raise OptimiserError(format_call_error(name, action, error)) from error


def configure(workload: Workload, module: nn.Module) -> Configuration:
    """Create the workload's optimisers and schedulers for a module.

    Raises:
        UserCodeError: If that fails.
    """
    configuration = Configuration()
    with attribute_errors(workload, "creating the optimiser"):
        if workload.optimiser == OWN_OPTIMISER:
            configuration.add(module.configure_optimizers(), interval="epoch")  # type: ignore[operator]
        else:
            configuration.add(_call_factory(workload, module), interval="step")
    if not configuration.optimisers:
        raise OptimiserError("got no optimiser; return one, such as torch.optim.AdamW(model.parameters(), lr=lr)")
    return configuration


def _call_factory(workload: Workload, module: nn.Module) -> Any:
    name = workload.optimiser
    options = {key: getattr(workload, key) for key in ("momentum", "weight_decay") if getattr(workload, key)}
    options |= json.loads(workload.optimiser_options or "{}")
    if "betas" in options and isinstance(options["betas"], list):
        options["betas"] = tuple(options["betas"])
    parameters = {key: parameter for key, parameter in module.named_parameters() if parameter.requires_grad}
    if name == MUON:
        return _make_muon(workload, parameters, **options)
    if name == "adamw":  # without this, an option would switch on PyTorch's default decay
        options.setdefault("weight_decay", 0.0)
    factory = getattr(torch.optim, TORCH_OPTIMISERS[name]) if name in TORCH_OPTIMISERS else load_function(name)
    cls = factory.func if isinstance(factory, partial) else factory
    argument = list(parameters.values()) if inspect.isclass(cls) else module
    return _call_with_options(factory, argument, lr=workload.lr, **options)


def _call_with_options(factory: Callable[..., Any], argument: Any, /, **options: Any) -> Any:
    signature = read_signature(factory)
    try:
        signature.bind(argument, **options)
    except TypeError as error:
        name = getattr(factory, "__name__", "it")
        keys = ", ".join(list(signature.parameters)[1:]) or "none"
        hint = "it is called with the parameters or the model, lr and optimizer_options"
        raise OptimiserError(f"{name}: {error}; {hint}, and its keyword arguments are: {keys}") from None
    return factory(argument, **options)


def _make_muon(workload: Workload, parameters: dict[str, nn.Parameter], /, **options: Any) -> list[Optimizer]:
    """Return Muon for the hidden matrices, and AdamW for the other tensors."""
    hidden = workload.traits.hidden_matrices
    if not hidden:
        problem = "the model has no hidden matrix, and Muon suits no embedding, output layer or convolution"
        raise OptimiserError(f"{problem}; use adamw, or a function that creates the optimisers")
    weight_decay = options.setdefault("weight_decay", 0.0)
    adamw_options = {"lr": options.pop("adamw_lr", ADAMW_LR), "betas": options.pop("betas", workload.betas)}
    matrices = [parameters[name] for name in hidden]
    optimisers = [_call_with_options(torch.optim.Muon, matrices, lr=workload.lr, **options)]
    if others := [parameter for name, parameter in parameters.items() if name not in hidden]:
        optimisers.append(torch.optim.AdamW(others, weight_decay=weight_decay, **adamw_options))
    return optimisers
