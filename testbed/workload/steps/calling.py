"""Calling conventions of PyTorch modules: how a batch is passed, and where the logits and the loss are returned."""

import inspect
import json
from collections.abc import Callable, Mapping, Sequence
from dataclasses import is_dataclass
from types import SimpleNamespace
from typing import Any

import numpy as np
import torch
from torch import nn

from testbed.usercode.loader import read_signature
from testbed.workload.datasets.batches import MASK_KEYS, TARGET_KEYS, map_leaves

type Call = Callable[..., Any]
LOGIT_KEYS = ("logits", "out", "output", "prediction", "predictions")
_RESHAPING_NODES = ("Squeeze", "Unsqueeze", "View", "Reshape", "Select", "Slice", "Permute", "Transpose", "Clone")


class FirstSuccessful:
    """Callable that tries alternatives on its first call, and then keeps using the first one that succeeded."""

    def __init__(self, alternatives: Sequence[Call]) -> None:
        self._alternatives = alternatives

    def __call__(self, *args: Any, **kwargs: Any) -> Any:
        """Call the alternatives. If all fail, raise the error of the one that got furthest into user code."""
        errors = []
        for alternative in self._alternatives:  # a single call site, since broadcasts are identified by theirs
            try:
                result = alternative(*args, **kwargs)
            except Exception as error:  # user code can raise any exception
                errors.append(error)
            else:
                self._alternatives = [alternative]
                return result
        raise max(errors, key=_count_frames)


def _count_frames(error: Exception) -> int:
    return len(inspect.getinnerframes(error.__traceback__, 0)) if error.__traceback__ else 0


def to_device(value: Any, device: str) -> Any:
    """Convert the arrays in a batch to tensors, and move all tensors to a device."""
    if type(value) is torch.Tensor and device == "cpu":
        return value

    def convert(leaf: Any) -> Any:
        if isinstance(leaf, np.ndarray) and leaf.dtype.kind in "biuf":
            leaf = torch.from_numpy(leaf if leaf.flags.writeable else leaf.copy())
        if device == "cpu" or not hasattr(leaf, "to"):
            return leaf
        if _can_pin(leaf):  # a copy from other memory would wait until the GPU has finished the previous step
            return leaf.pin_memory().to(device, non_blocking=True)
        return leaf.to(device)

    return map_leaves(convert, value)


def _can_pin(leaf: Any) -> bool:
    """Return whether `pin_memory` copies a value. The user's loader may overwrite a tensor that it pinned itself."""
    if type(leaf) is not torch.Tensor or leaf.device.type != "cpu" or leaf.layout != torch.strided or leaf.is_nested:
        return False
    return leaf.is_contiguous() and not leaf.is_pinned()


def bind_forward(net: nn.Module, inputs: Any, target: Any) -> Call:
    """Return a function that passes inputs with the structure of `inputs` to a module.

    A dict is passed as keyword arguments, as a whole or as positional arguments, and a tuple as positional arguments
    or as a whole, whichever the module accepts first.
    """
    if isinstance(inputs, (tuple, list)):
        return FirstSuccessful([lambda batch, **extra: net(*batch, **extra), net])
    if not isinstance(inputs, Mapping):
        return net
    parameters = read_signature(net.forward).parameters
    takes_any = any(parameter.kind is parameter.VAR_KEYWORD for parameter in parameters.values())
    target_key = next((key for key in (*TARGET_KEYS, *MASK_KEYS) if key in inputs and inputs[key] is target), None)
    tensors = [key for key in inputs if key != target_key and isinstance(inputs[key], (torch.Tensor, np.ndarray))]
    names = {key: key for key in inputs if key in parameters or (takes_any and (key in tensors or key == "labels"))}
    if target_key == "label" and "label" not in parameters and "labels" in parameters:  # as Transformers' collators do
        names[target_key] = "labels"
    alternatives: list[Call] = [net, lambda batch, **extra: net(*(batch[key] for key in tensors), **extra)]
    if names.keys() - {target_key}:
        alternatives.insert(0, lambda batch, **extra: net(**{name: batch[key] for key, name in names.items()}, **extra))
    return FirstSuccessful(alternatives)


def unwrap_compiled(net: nn.Module) -> nn.Module:
    """Return the module that `torch.compile` has wrapped, or else the module itself."""
    return getattr(net, "_orig_mod", net)


def find_target_parameter(net: nn.Module, inputs: Any, target: Any) -> str:
    """Return the parameter of `forward` that is named like a target and that `inputs` do not fill, if any."""
    try:
        names = list(read_signature(unwrap_compiled(net).forward).parameters)
    except ValueError:  # a built-in function may have no signature
        return ""
    if isinstance(inputs, Mapping):
        unfilled = [name for name in names if name not in inputs]
    else:
        unfilled = names[len(inputs) if isinstance(inputs, (tuple, list)) else 1 :]
    return "" if target is None else next((name for name in unfilled if name in TARGET_KEYS), "")


def list_outputs(output: Any, path: str = "output") -> dict[str, torch.Tensor]:
    """Return the tensors in a model's output by their paths, which are Python expressions such as `output[1]`."""
    if isinstance(output, torch.Tensor):
        return {path: output}
    children = {}
    if isinstance(output, Mapping):
        children = {f"{path}[{json.dumps(key, default=str)}]": item for key, item in output.items()}
    elif isinstance(output, (tuple, list)):
        children = {f"{path}[{index}]": item for index, item in enumerate(output)}
    elif is_dataclass(output) or isinstance(output, SimpleNamespace):
        children = {f"{path}.{name}": item for name, item in getattr(output, "__dict__", {}).items()}
    tensors: dict[str, torch.Tensor] = {}
    for child_path, child in children.items():
        tensors |= list_outputs(child, child_path)
    return tensors


def get_logits(output: Any) -> torch.Tensor | None:
    """Return a model's first output: the tensor under one of `LOGIT_KEYS`, or else the first that is not a number."""
    if isinstance(output, torch.Tensor):
        return output if output.ndim else None
    for key in LOGIT_KEYS:
        value = output.get(key) if isinstance(output, Mapping) else getattr(output, key, None)
        if isinstance(value, torch.Tensor):
            return value
    items = output.values() if isinstance(output, Mapping) else output if isinstance(output, (tuple, list)) else ()
    return next((item for item in items if isinstance(item, torch.Tensor) and item.ndim), None)


def get_model_loss(output: Any) -> torch.Tensor | None:
    """Return the output that is named `loss` or is a leading number, or None."""
    if isinstance(output, Mapping):
        loss = output.get("loss")
    elif isinstance(output, torch.Tensor):
        loss = None if output.ndim else output
    elif isinstance(output, (tuple, list)):
        loss = output[0] if output and isinstance(output[0], torch.Tensor) and not output[0].ndim else None
    else:
        loss = getattr(output, "loss", None)
    return loss if isinstance(loss, torch.Tensor) else None


def find_last_operation(tensor: torch.Tensor) -> str:
    """Return the name of the autograd node that computed a tensor's values, or an empty string."""
    node = tensor.grad_fn
    while node is not None and node.name().startswith(_RESHAPING_NODES):
        node = node.next_functions[0][0]
    return "" if node is None else node.name()


def find_activation(logits: torch.Tensor) -> str:
    """Return "sigmoid" or "softmax" if that function produced a tensor. An empty string does not imply logits."""
    name = find_last_operation(logits).lower()
    return next((activation for activation in ("sigmoid", "softmax") if name.startswith(activation)), "")
