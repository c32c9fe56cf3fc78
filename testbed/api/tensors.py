"""PyTorch tensors as the payload of a message. Only an algorithm that sends some imports PyTorch.

They travel as a vector with a compressed description of their structure, followed by their bytes. Nothing is pickled.
"""

import json
import math
import struct
import sys
import zlib
from collections.abc import Callable, Iterator, Mapping, Sequence, ValuesView
from functools import cached_property
from typing import Any

import numpy as np
lazy import torch

from testbed.api.datatypes import Message, Vector
from testbed.api.errors import ComputeError

TENSORS = "\0t"
"""Metadata key that marks a payload of tensors."""
_LENGTH = struct.Struct("<I")
_PLAIN_TYPES = (bool, int, float, str, type(None))


def is_tensor(value: object) -> bool:
    """Return whether a value is a PyTorch tensor, without importing PyTorch."""
    return "torch" in sys.modules and isinstance(value, torch.Tensor)


def is_vector(value: object) -> bool:
    """Return whether a value is an array, in the host's memory or on a device, rather than tensors."""
    return type(value) is np.ndarray or hasattr(value, "__array_function__")


def require_vector(value: object, call: str) -> None:
    """Raise `ComputeError` with what to write instead, if a call that takes only vectors gets something else."""
    if is_vector(value):
        return
    hint = "pass tensor.detach().cpu().numpy()" if is_tensor(value) else "start from node.initial_model()"
    loop = "set uses_torch = True, and train node.build_model() on node.batches(steps)"
    raise ComputeError(f"{call} takes a flat NumPy vector, but got a {type(value).__name__}; {hint}, or {loop}")


def map_tensors(function: Callable[..., Any], first: Any, *others: Any, numbers: bool = False) -> Any:
    """Apply a function to the corresponding tensors of some nested dicts and lists, and optionally to their numbers.

    Other values are those of the first structure.
    """
    if is_tensor(first) or (numbers and isinstance(first, int | float) and not isinstance(first, bool)):
        return function(first, *others)
    if isinstance(first, _PLAIN_TYPES):
        return first
    if isinstance(first, Mapping):
        for other in others:
            if keys := first.keys() ^ other.keys():
                raise ComputeError(
                    f"only some of the dicts have the key {min(map(repr, keys))}; give all the same keys"
                )
        rows = {key: (item, *(other[key] for other in others)) for key, item in first.items()}
        return {key: map_tensors(function, *row, numbers=numbers) for key, row in rows.items()}
    if isinstance(first, list | tuple | Iterator | ValuesView):
        items = [map_tensors(function, *row, numbers=numbers) for row in zip(first, *others, strict=True)]
        return tuple(items) if isinstance(first, tuple) else items
    hint = "send a NumPy vector by itself, or tensors in dicts and lists"
    if hasattr(first, "state_dict"):
        hint = "send its state_dict()"
    elif isinstance(first, np.ndarray | np.generic):
        hint = "convert it with torch.as_tensor, or send one vector by itself"
    raise ComputeError(f"a message cannot hold a {type(first).__name__}; {hint}")


def copy_payload[T](payload: T) -> T:
    """Return a copy of a vector or of tensors."""
    copy: T = payload.copy() if is_vector(payload) else map_tensors(_clone, payload)  # type: ignore[attr-defined]
    return copy


def _clone(tensor: torch.Tensor) -> torch.Tensor:
    return tensor.detach().clone()


def sum_weighted(terms: Sequence[Any], factors: Sequence[float]) -> Any:
    """Return the mean of like structures, given factors that sum to 1. A tensor of integers is rounded."""

    def add(*tensors: Any) -> Any:
        if not is_tensor(tensors[0]):  # equal numbers stay exact, as the settings in an optimiser's state must
            return tensors[0] if len(set(tensors)) == 1 else math.sumprod(tensors, factors)
        dtype = tensors[0].dtype
        is_integer = not (dtype.is_floating_point or dtype.is_complex)
        precision = torch.float64 if is_integer else torch.promote_types(dtype, torch.float32)
        total = tensors[0].detach().to(precision) * factors[0]
        for tensor, factor in zip(tensors[1:], factors[1:], strict=True):
            total += tensor.detach().to(precision) * factor
        return (total.round() if is_integer else total).to(dtype)

    return map_tensors(add, *terms, numbers=True)


def view_bytes(tensor: torch.Tensor) -> np.ndarray:
    """Return the bytes of a tensor of any type, in the host's memory."""
    if tensor.layout != torch.strided or tensor.is_quantized or tensor.is_nested:
        raise ComputeError("a message can hold only dense tensors; send the indices, values or scales separately")
    if tensor.dtype is torch.float32:  # the usual case, in fewer calls
        return tensor.detach().cpu().numpy().ravel().view(np.uint8)
    values = tensor.detach().cpu().resolve_conj().contiguous().view(-1)
    return values.as_strided(values.shape, (1,)).view(torch.uint8).numpy()  # a single value may have any stride


def describe_tensors(tensors: Any, describe: Callable[[torch.Tensor], Any]) -> bytes:
    """Return the structure of some tensors, in which a function has replaced each with a JSON value."""

    def encode(item: Any) -> Any:
        if is_tensor(item):
            return {"t": describe(item)}
        if isinstance(item, dict):
            return {"d": [[encode(key), encode(value)] for key, value in item.items()]}
        if isinstance(item, tuple):
            return {"u": list(map(encode, item))}
        return list(map(encode, item)) if isinstance(item, list) else item

    structure = encode(map_tensors(lambda tensor: tensor, tensors))
    return zlib.compress(json.dumps(structure, separators=(",", ":")).encode(), wbits=-zlib.MAX_WBITS)


def restore_tensors(description: bytes, build: Callable[[Any], torch.Tensor]) -> Any:
    """Invert `describe_tensors`."""

    def decode(item: Any) -> Any:
        match item:
            case {"t": value}:
                return build(value)
            case {"d": pairs}:
                return {decode(key): decode(value) for key, value in pairs}
            case {"u": items}:
                return tuple(map(decode, items))
            case list():
                return list(map(decode, item))
        return item

    return decode(json.loads(zlib.decompress(description, wbits=-zlib.MAX_WBITS)))


def describe_type(tensor: torch.Tensor) -> list[Any]:
    """Return what `make_empty` needs to create a tensor like this one."""
    return [str(tensor.dtype).removeprefix("torch."), tensor.device.type, *tensor.shape]


def make_empty(description: Sequence[Any]) -> tuple[torch.Tensor, str]:
    """Return an uninitialised tensor on the CPU, and the device of the one that was described."""
    dtype, device, *shape = description
    return torch.empty(shape, dtype=getattr(torch, dtype)), device


def pack_tensors(tensors: Any) -> tuple[Vector, int]:
    """Return some tensors as a vector, and their own size in bytes."""
    parts: list[np.ndarray] = []

    def add(tensor: torch.Tensor) -> list[Any]:
        parts.append(view_bytes(tensor))
        return describe_type(tensor)

    description = describe_tensors(tensors, add)
    head = np.frombuffer(_LENGTH.pack(len(description)) + description, np.uint8)
    size = sum(map(len, parts))
    padding = np.zeros(-(len(head) + size) % 4, np.uint8)
    return np.concatenate([head, *parts, padding]).view(np.float32), size


def unpack_tensors(vector: Vector) -> Any:
    """Invert `pack_tensors`. The result shares no memory with the vector."""
    data = vector.view(np.uint8)
    position = _LENGTH.size + _LENGTH.unpack_from(data.data)[0]

    def read(description: Sequence[Any]) -> torch.Tensor:
        nonlocal position
        tensor, device = make_empty(description)
        view_bytes(tensor)[:] = data[position : position + tensor.nbytes]
        position += tensor.nbytes
        return tensor.to(device)

    return restore_tensors(data[_LENGTH.size : position].tobytes(), read)


class TensorMessage(Message):
    """A message whose payload is tensors. It has no `vector`, whose bytes an algorithm could mistake for numbers."""

    packed: Vector
    __eq__, __hash__, __repr__ = object.__eq__, object.__hash__, object.__repr__

    def __init__(self, sender: str, tag: str, version: int, packed: Vector, meta: dict[str, Any]) -> None:
        vars(self).update(sender=sender, tag=tag, version=version, packed=packed, meta=meta)

    def __getattr__(self, name: str) -> Any:
        if name == "vector":
            raise ComputeError(f"the message {self.tag!r} from {self.sender} holds tensors; read message.tensors")
        raise AttributeError(f"a message has no attribute {name!r}")

    @cached_property
    def tensors(self) -> Any:
        return unpack_tensors(self.packed)


def get_payload(message: Message) -> Vector:
    """Return what a message of either kind carried on the wire."""
    return message.packed if isinstance(message, TensorMessage) else message.vector
