"""Models of the user's own: built by their function, and tested before training."""

from __future__ import annotations

import random
from typing import Any

import numpy as np
import torch
from torch import nn

from testbed.spec.user_code import CannotUse, call, call_failed, type_name
from testbed.workload.datasets.base import Kind, Source

SAMPLES = 2


def built(name: str, data: Source) -> nn.Module:
    """Build a model for a data set with the user's function. CannotUse if it does not return a module."""
    model = call(name, "building the model", data)
    if not isinstance(model, nn.Module):
        raise CannotUse(f"{name}: returns {type_name(model)}, not a torch.nn.Module; return the module")
    return model.train()  # the mode that evaluations restore


def check_trainable(name: str, net: nn.Module, data: Source) -> None:
    """Raise CannotUse if a module cannot be trained, by running it forward and backward on two samples of zeros."""
    fault = _unfit_parameters(net)
    if not fault:
        state = _random_state()
        try:
            scores = net(_zeros(data))
            fault = _unfit_scores(scores, data)
            if not fault:
                scores.sum().backward()
        except (Exception, SystemExit) as error:
            raise CannotUse(call_failed(name, "running the model", error)) from error
        if not fault and state != _random_state():
            fault = "draws random numbers, so runs would not be reproducible; set dropout to 0"
    if fault:
        raise CannotUse(f"{name}: the model {fault}")


def _random_state() -> tuple[bytes, str, object]:
    """State of all global generators that a model may draw from."""
    return bytes(torch.get_rng_state().numpy()), str(np.random.get_state()), random.getstate()


def _unfit_parameters(net: nn.Module) -> str:
    """What is wrong with the parameters, and the remedy; empty if nothing is."""
    parameters = dict(net.named_parameters())
    if not parameters:
        return "has no parameters, so there is nothing to learn; add a layer that has some"
    for name, parameter in parameters.items():
        if isinstance(parameter, nn.UninitializedParameter):
            return f'has an uninitialised parameter "{name}"; use a layer that is not lazy'
        if parameter.dtype != torch.float32:
            return f'has a parameter "{name}" of {parameter.dtype}; call .float() on the module'
        if parameter.device.type != "cpu":
            return f'has a parameter "{name}" on {parameter.device}; leave the module on the CPU'
        if not parameter.requires_grad:
            return (
                f'has a parameter "{name}" that does not require a gradient; make it a buffer, which is not exchanged'
            )
    return ""


def _zeros(data: Source) -> torch.Tensor:
    kind = torch.int64 if data.kind is Kind.TEXT else torch.float32
    return torch.zeros(SAMPLES, *data.shape, dtype=kind)


def _unfit_scores(scores: Any, data: Source) -> str:
    """What is wrong with the model's output, and the remedy; empty if nothing is."""
    wanted = (SAMPLES, *(data.shape if data.kind is Kind.TEXT else ()), data.classes or 1)
    if not isinstance(scores, torch.Tensor):
        return f"returns {type_name(scores)}, not a tensor; return the scores alone"
    if tuple(scores.shape) != wanted:
        why = "" if data.classes else ", as labels that are floats mean regression"
        return f"returns {_sizes(scores.shape)} scores for {SAMPLES} samples; it should return {_sizes(wanted)}{why}"
    if not scores.requires_grad:
        return "returns scores that have no gradient; compute them from its parameters, without detach or no_grad"
    return ""


def _sizes(shape: tuple[int, ...]) -> str:
    return " x ".join(map(str, shape)) or "no"
