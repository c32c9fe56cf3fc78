"""Charging of the stages of `torch.distributed.pipelining`.

A step is one batch through the whole model. Each stage is charged its fraction of the model's parameters, divided
equally among the micro-batches. The forward part is charged before the activations are sent, which produces the
pipeline bubble. Stages publish their sizes in files, so that no traffic is added.
"""

from __future__ import annotations

import os
import sys
from collections.abc import Callable
from functools import wraps
from typing import Any

import torch

from .backward import FORWARD_FRACTION, spread_over_gradients
from .device import DIRECTORY, get_device


def _get_size_path(stage: Any, index: int) -> str:
    return os.path.join(DIRECTORY, "stages", f"{index}-of-{stage.num_stages}")


def _publish_size(stage: Any) -> None:
    """Write the number of parameters of a stage, excluding embedding tables, whose lookups cost almost nothing."""
    modules = [module for module in stage.submod.modules() if not isinstance(module, torch.nn.Embedding)]
    parameters = {parameter for module in modules for parameter in module.parameters(recurse=False)}
    size = sum(parameter.numel() for parameter in parameters if not torch.nn.parameter.is_lazy(parameter))
    path = _get_size_path(stage, stage.stage_index)
    temporary = f"{path}.{os.uname().nodename}.{os.getpid()}"
    with open(temporary, "w") as file:
        file.write(str(size))
    os.replace(temporary, path)


def _read_fraction(stage: Any) -> float:
    """Return a stage's fraction of the model. Stages count as equal until all of them have been constructed."""
    sizes = []
    for index in range(stage.num_stages):
        try:
            with open(_get_size_path(stage, index)) as file:
                sizes.append(int(file.read()))
        except FileNotFoundError:
            return float(1 / stage.num_stages)
    return float(sizes[stage.stage_index] / sum(sizes) if any(sizes) else 1 / stage.num_stages)


def _get_chunk_time(stage: Any) -> float:
    """Return the duration of the forward and backward pass of one micro-batch; 0 if the stage is not training."""
    device = get_device()
    if not stage.has_backward or not device.step_time:
        return 0.0
    return float(device.step_time * device.get_slowdown() * stage._testbed_fraction / stage.chunks)


def _construct(method: Callable[..., Any], stage: Any, *args: Any, **kwargs: Any) -> None:
    method(stage, *args, **kwargs)
    _publish_size(stage)


def _forward(method: Callable[..., Any], stage: Any, fwd_chunk_id: int, *args: Any, **kwargs: Any) -> Any:
    if fwd_chunk_id == 0:
        stage._testbed_fraction = _read_fraction(stage)
    result = method(stage, fwd_chunk_id, *args, **kwargs)
    get_device().compute(FORWARD_FRACTION * _get_chunk_time(stage))
    return result


def _backward(
    method: Callable[..., Any], stage: Any, bwd_chunk_id: int, loss: Any = None, full_backward: bool = True,
    *args: Any, **kwargs: Any,
) -> Any:  # fmt: skip
    # Zero-bubble schedules compute the input and weight gradients separately, and each takes half of the time.
    with spread_over_gradients((1 - FORWARD_FRACTION) * _get_chunk_time(stage) * (1 if full_backward else 0.5)):
        result = method(stage, bwd_chunk_id, loss, full_backward, *args, **kwargs)
    is_first_on_rank = stage.stage_index < stage.group_size
    get_device().flush(steps=int(stage.has_backward and is_first_on_rank and bwd_chunk_id == stage.chunks - 1))
    return result


def _backward_weights(method: Callable[..., Any], stage: Any, *args: Any, **kwargs: Any) -> Any:
    with spread_over_gradients((1 - FORWARD_FRACTION) * _get_chunk_time(stage) / 2):
        result = method(stage, *args, **kwargs)
    get_device().flush()
    return result


def _infer_shapes(method: Callable[..., Any], stage: Any, *args: Any, **kwargs: Any) -> Any:
    with spread_over_gradients(0.0):
        return method(stage, *args, **kwargs)


def _wrap(cls: type, name: str, wrapper: Callable[..., Any]) -> None:
    if (method := getattr(cls, name, None)) is not None:  # the methods vary between PyTorch versions
        setattr(cls, name, wraps(method)(lambda *args, **kwargs: wrapper(method, *args, **kwargs)))


def install() -> None:
    """Wrap the methods through which every schedule drives its stages."""
    module = sys.modules["torch.distributed.pipelining.stage"]
    _wrap(module._PipelineStageBase, "__init__", _construct)
    _wrap(module._PipelineStageBase, "forward_one_chunk", _forward)
    _wrap(module._PipelineStageBase, "backward_one_chunk", _backward)
    _wrap(module._PipelineStageBase, "backward_weight_one_chunk", _backward_weights)
    _wrap(module.PipelineStage, "_compute_input_grads", _infer_shapes)
