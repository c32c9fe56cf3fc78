"""The header that `send_model` sends in place of tensors that every worker can build itself."""

import base64
from collections.abc import Mapping
from typing import Any

import torch

from testbed.api.tensors import describe_tensors, describe_type, make_empty, restore_tensors, view_bytes

MAX_LENGTH = 20_000
"""Characters of a header, which leave room for the algorithm's own metadata."""


def describe_initial(tensors: Any, initial: Mapping[str, torch.Tensor]) -> str | None:
    """Return a header, or None unless each tensor is one of the initial model's or all zeros, as momentum is."""
    candidates = list(initial.values())
    position = 0

    def identify(tensor: torch.Tensor) -> list[Any]:
        nonlocal position
        if not view_bytes(tensor).any():
            return [None, *describe_type(tensor)]
        # Tensors usually come in the model's order, so the search starts after the last match.
        for offset in range(len(candidates)):
            candidate = candidates[(position + offset) % len(candidates)]
            if (candidate.dtype, candidate.shape) == (tensor.dtype, tensor.shape) and torch.equal(
                candidate.cpu(), tensor.detach().cpu()
            ):
                position = (position + offset) % len(candidates)
                return [position, tensor.device.type]
        raise _NotInitialError

    try:
        header = base64.b85encode(describe_tensors(tensors, identify)).decode()
    except _NotInitialError:
        return None
    return header if len(header) <= MAX_LENGTH else None


def restore_initial(header: str, initial: Mapping[str, torch.Tensor]) -> Any:
    """Invert `describe_initial`. The result may share memory with `initial`."""
    candidates = list(initial.values())

    def build(description: list[Any]) -> torch.Tensor:
        position, *details = description
        if position is not None:
            return candidates[int(position)].to(str(details[0]))
        tensor, device = make_empty(details)
        view_bytes(tensor)[:] = 0
        return tensor.to(device)

    return restore_tensors(base64.b85decode(header), build)


class _NotInitialError(Exception):
    """A tensor has other values."""
