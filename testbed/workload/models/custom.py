"""Construction and validation of custom models."""

from __future__ import annotations

import random
from typing import Any

import numpy as np
import torch
from torch import nn

from testbed.spec.user_code import UserCodeError, call_user_function, describe_type, format_call_error
from testbed.workload.datasets.base import DatasetInfo, Modality

DUMMY_BATCH_SIZE = 2


def build_custom_model(name: str, data: DatasetInfo) -> nn.Module:
    """Build a model by calling a user-defined factory.

    Raises:
        UserCodeError: If the factory fails or does not return a module.
    """
    model = call_user_function(name, "building the model", data)
    if not isinstance(model, nn.Module):
        raise UserCodeError(f"{name}: returns {describe_type(model)}; expected a torch.nn.Module")
    return model.train()  # match the mode restored after each evaluation


def check_trainable(name: str, net: nn.Module, data: DatasetInfo) -> None:
    """Run a forward and backward pass on a dummy batch.

    Raises:
        UserCodeError: If the module is not trainable or not deterministic.
    """
    reason = _check_parameters(net)
    if not reason:
        state = _get_rng_state()
        try:
            dtype = torch.int64 if data.kind is Modality.TEXT else torch.float32
            logits = net(torch.zeros(DUMMY_BATCH_SIZE, *data.shape, dtype=dtype))
            reason = _check_output(logits, data)
            if not reason:
                logits.sum().backward()
        except (Exception, SystemExit) as error:
            raise UserCodeError(format_call_error(name, "running the model", error)) from error
        if not reason and state != _get_rng_state():
            reason = "draws random numbers, so runs would not be reproducible; set dropout to 0"
    if reason:
        raise UserCodeError(f"{name}: the model {reason}")


def _get_rng_state() -> tuple[bytes, str, object]:
    """Return the state of the global PyTorch, NumPy and Python RNGs."""
    return bytes(torch.get_rng_state().numpy()), str(np.random.get_state()), random.getstate()


def _check_parameters(net: nn.Module) -> str:
    """Return an error message if the parameters are unsupported, otherwise an empty string."""
    parameters = dict(net.named_parameters())
    if not parameters:
        return "has no parameters; add a trainable layer"
    for name, parameter in parameters.items():
        if isinstance(parameter, nn.UninitializedParameter):
            return f'has an uninitialised parameter "{name}"; lazy modules are not supported'
        if parameter.dtype != torch.float32:
            return f'has a parameter "{name}" with dtype {parameter.dtype}; call .float() on the module'
        if parameter.device.type != "cpu":
            return f'has a parameter "{name}" on {parameter.device}; leave the module on the CPU'
        if not parameter.requires_grad:
            return f'has a parameter "{name}" with requires_grad=False; make it a buffer, which is not exchanged'
    return ""


def _check_output(logits: Any, data: DatasetInfo) -> str:
    """Return an error message if the model's output is invalid, otherwise an empty string."""
    expected = (DUMMY_BATCH_SIZE, *(data.shape if data.kind is Modality.TEXT else ()), data.num_classes or 1)
    if not isinstance(logits, torch.Tensor):
        return f"returns {describe_type(logits)}; expected a tensor of logits"
    if tuple(logits.shape) != expected:
        hint = "" if data.num_classes else " (float labels imply regression)"
        return f"returns shape {tuple(logits.shape)} for {DUMMY_BATCH_SIZE} samples; expected {expected}{hint}"
    if not logits.requires_grad:
        return "returns logits that do not require grad; compute them from the parameters, without detach or no_grad"
    return ""
