"""Loading of initial weights from a saved `state_dict`."""

from __future__ import annotations

import pickle
from collections.abc import Collection, Mapping
from typing import Any

import torch
from torch import nn

from testbed.spec.user_code import UserCodeError, describe_type

STATE_KEYS = ("state_dict", "model_state_dict", "model", "model_state", "net")
"""Keys under which training checkpoints usually store the weights."""
WRAPPER_PREFIXES = ("module.", "_orig_mod.", "model.")
"""Prefixes added by DistributedDataParallel, `torch.compile` and Lightning modules."""


class CheckpointError(UserCodeError):
    """Raised when a checkpoint cannot be read or does not fit the model."""


def load_checkpoint(net: nn.Module, path: str) -> list[str]:
    """Load a checkpoint that contains at least the trainable parameters. Return a warning if it lacks other tensors.

    Raises:
        CheckpointError: If the file is invalid or does not fit the model.
    """
    state, expected = _read_state(path), net.state_dict(keep_vars=True)
    for prefix in WRAPPER_PREFIXES:
        if not state.keys() & expected.keys():
            state = {name.removeprefix(prefix): value for name, value in state.items()}
    hint = "use a checkpoint of this model, or load it in the model's function with strict=False"
    if unexpected := [name for name in state if name not in expected]:
        raise CheckpointError(f"{path}: the model has no {_format_names(unexpected)}; {hint}")
    for name, value in state.items():
        is_sized = isinstance(value, torch.Tensor) and not torch.nn.parameter.is_lazy(expected[name])
        if is_sized and value.shape != expected[name].shape:
            shapes = f"shape {tuple(value.shape)}, but {tuple(expected[name].shape)} in the model"
            raise CheckpointError(f'{path}: "{name}" has {shapes}; {hint}')
    loaded = {id(expected[name]) for name in state}  # one name suffices for tied weights
    missing = [name for name, value in expected.items() if id(value) not in loaded and "num_batches" not in name]
    if trainable := [name for name in missing if getattr(expected[name], "requires_grad", False)]:
        raise CheckpointError(f"{path} lacks the trainable {_format_names(trainable)}; {hint}")
    net.load_state_dict(state, strict=False)
    return [f"the checkpoint lacks {_format_names(missing)}, so these keep the model's values"] if missing else []


def _read_state(path: str) -> dict[str, Any]:
    try:
        if path.endswith(".safetensors"):
            from safetensors.torch import load_file

            content: Any = load_file(path)
        else:
            content = torch.load(path, map_location="cpu", weights_only=True)
    except ImportError:
        raise CheckpointError(f"{path}: reading this format needs a package: pip install safetensors") from None
    except Exception as error:  # the readers raise many types for invalid files
        reason = "not a file of tensors" if isinstance(error, pickle.UnpicklingError) else str(error).partition("\n")[0]
        raise CheckpointError(
            f"cannot read {path}: {reason}; write it with torch.save(model.state_dict(), ...)"
        ) from None
    if isinstance(content, Mapping):
        content = next((content[key] for key in STATE_KEYS if isinstance(content.get(key), Mapping)), content)
    if not isinstance(content, Mapping):
        raise CheckpointError(f"{path} contains {describe_type(content)}; expected a state_dict")
    return {str(name): value for name, value in content.items()}


def _format_names(names: Collection[str]) -> str:
    return f'"{next(iter(names))}"' + (f" and {len(names) - 1} more tensors" if len(names) > 1 else "")
