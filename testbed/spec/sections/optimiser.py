"""The keys `optimizer` and `optimizer_options`, and what a trial of the optimiser adds to a workload.

optimizer: adamw                    built in, as are sgd, nesterov, adam and adaptive_momentum
optimizer: rmsprop                  any name in torch.optim, or muon
optimizer: ./lion.py:Lion           a class, which gets the parameters, `lr` and `optimizer_options`
optimizer: ./custom.py:optimisers   a function, which gets the model instead of the parameters
optimizer: model                    `configure_optimizers`; the default for a Lightning module
"""

import json
import math
from collections.abc import Collection, Mapping
from dataclasses import replace
from typing import Any

from pydantic import ValidationInfo

from testbed.spec.catalogue import Context
from testbed.spec.parsing.diagnostics import field_error, value_error
from testbed.spec.parsing.section import accepts
from testbed.spec.parsing.spelling import match_choice
from testbed.spec.run import Workload
from testbed.spec.training import (
    ADAPTIVE_OPTIMISERS,
    BUILT_IN_OPTIMISERS,
    MUON,
    OWN_OPTIMISER,
    TORCH_OPTIMISERS,
    TrainingReport,
)
from testbed.spec.user_code import format_unknown_name, is_user_code, resolve_reference

OPTIMISERS = tuple(dict.fromkeys([*BUILT_IN_OPTIMISERS, *TORCH_OPTIMISERS, OWN_OPTIMISER]))
SHARED_OPTIONS = ("momentum", "betas", "weight_decay")
"""The keys of the workload that a PyTorch optimiser receives as options."""
_CHOICE = 'add "optimizer: sgd" to train with SGD instead, or "optimizer: model" to scale the module\'s rates'


@accepts(str)
def parse_optimiser(value: Any, info: ValidationInfo) -> str:
    """Parse the name of an optimiser, or a reference to a class or function."""
    if not isinstance(value, str):
        raise value_error('a name such as "adamw", or a class such as "./lion.py:Lion"', value)
    if value.startswith("torch.optim.") and ":" not in value:
        value = ":".join(value.rsplit(".", 1))
    if value.startswith("torch.optim") and value.endswith(":Muon"):  # which accepts only matrices
        return MUON
    name = str(match_choice(value, OPTIMISERS))
    if not is_user_code(name) and name not in OPTIMISERS:
        raise ValueError(format_unknown_name(name, "an optimiser", OPTIMISERS))
    return resolve_reference(name, Context.get(info).base_dir)


@accepts(dict[str, Any])
def parse_options(value: Any) -> dict[str, Any]:
    """Parse the keyword arguments of an optimiser."""
    if not isinstance(value, dict) or not all(isinstance(key, str) and key.isidentifier() for key in value):
        raise value_error("keyword arguments such as {eps: 1.0e-6}", value)
    if "lr" in value:
        raise field_error('is passed to the optimiser anyway; set "lr" beside "optimizer".', "lr")
    try:
        json.dumps(value, allow_nan=False)
    except TypeError, ValueError:
        raise value_error("numbers, strings, Booleans and lists", value) from None
    return dict(value)


def encode_options(optimiser: str, options: Mapping[str, Any], given: Mapping[str, Any]) -> str:
    """Return `Workload.optimiser_options`. `given` has the values of `SHARED_OPTIONS` that the file states."""
    if optimiser in BUILT_IN_OPTIMISERS and not options:
        return ""
    # A zero is the default of the workload's own field, but need not be that of the optimiser.
    merged = {key: value for key, value in given.items() if key == "betas" or not value} | dict(options)
    return json.dumps(merged, sort_keys=True) if merged else ""


def check_settings(workload: Workload, options: Collection[str], given: Collection[str]) -> None:
    """Check that the `given` keys of the workload, and the names of the options, suit the optimiser."""
    name = workload.optimiser
    for key in SHARED_OPTIONS:
        if key in given and key in options:
            raise field_error("is also set in optimizer_options; remove one.", key)
    if name == OWN_OPTIMISER:
        for key in (*SHARED_OPTIONS, "optimiser_options"):
            if key in given:
                problem = "does not apply to the module's own optimiser"
                raise field_error(f'{problem}; set it in configure_optimizers, or add "optimizer: sgd".', key)
    if options and name in ("nesterov", "adaptive_momentum"):
        raise field_error(f'does not apply to {name}; use "optimizer: sgd", or remove it.', "optimiser_options")
    if name == "nesterov" and not workload.momentum:
        raise field_error('required by nesterov; add e.g. "momentum: 0.9".', "momentum")
    if name in ADAPTIVE_OPTIMISERS and workload.momentum:
        raise field_error(f'does not apply to {name}; use "betas: [{workload.momentum:g}, 0.999]".', "momentum")
    if name == "adaptive_momentum" and workload.momentum:
        raise field_error("does not apply to adaptive_momentum, which computes it; remove it.", "momentum")
    if name in BUILT_IN_OPTIMISERS and name not in ADAPTIVE_OPTIMISERS and "betas" in given:
        raise field_error(f"does not apply to {name}; remove it or use adam.", "betas")


def inspect_optimiser(workload: Workload, context: Context) -> TrainingReport:
    """Try a workload's optimiser, and return the report if it has no error."""
    if workload.optimiser == OWN_OPTIMISER:
        if not context.catalogue.has_own_optimiser(workload):
            problem = '"model" needs a Lightning module that defines configure_optimizers'
            raise field_error(f'{problem}; name a function such as "./custom.py:optimisers" instead.', "optimiser")
        workload = replace(workload, lr=1.0)
    report = context.catalogue.inspect_training(workload, context.num_workers)
    if report.error:
        raise field_error(f"{report.error.removesuffix('.')}.", report.key)
    return report


def check_own_rate(lr: float, module_lr: float) -> None:
    """Refuse a rate that may be meant for SGD, in a file that does not name the optimiser of its Lightning module."""
    if not math.isclose(lr, module_lr):
        problem = f"{lr:g} differs from the rate of the module's configure_optimizers, {module_lr:g}"
        raise field_error(f"{problem}; remove it, {_CHOICE}.", "lr")
