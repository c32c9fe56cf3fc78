"""Conventions for separating a collated batch into inputs and targets."""

import copy
from collections.abc import Callable, Mapping
from types import ModuleType
from typing import Any

import numpy as np

from testbed.workload.datasets.base import Array

TARGET_KEYS = ("labels", "label", "targets", "target", "y")
"""Keys of the target in a dict batch, in order of precedence."""
MASK_KEYS = ("mask", "masks")
"""Keys of the target in a dict batch that consists of an image and its segmentation mask."""


def split_batch(batch: Any) -> tuple[Any, Any]:
    """Return the inputs and the target of a batch. The target is None if there is none.

    The target of a tuple is its last item. The inputs of a dict or an object still contain the target, because models
    that compute their own loss need it.
    """
    if isinstance(batch, Mapping):
        keys = (*TARGET_KEYS, *(MASK_KEYS if set(batch) & {"image", "images", "img"} else ()))
        return batch, next((batch[key] for key in keys if key in batch), None)
    if isinstance(batch, (tuple, list)):
        if len(batch) <= 2:
            return batch[0], batch[1] if len(batch) == 2 else None
        return tuple(batch[:-1]), batch[-1]
    return batch, next((getattr(batch, key) for key in TARGET_KEYS if hasattr(batch, key)), None)


def replace_target(batch: Any, target: Any, new: Any) -> Any:
    """Return a shallow copy of a batch with another target. Inputs that do not contain it are returned as they are."""
    if isinstance(batch, Mapping):
        key = next((key for key in (*TARGET_KEYS, *batch) if batch.get(key) is target), None)
        return batch if key is None else {**batch, key: new}
    if isinstance(batch, (tuple, list)) and batch[-1] is target:
        items = [*batch[:-1], new]
        return batch._make(items) if hasattr(batch, "_make") else items
    if name := next((key for key in TARGET_KEYS if getattr(batch, key, None) is target), None):
        batch = copy.copy(batch)
        setattr(batch, name, new)
    return batch


def open_objects(value: Any, depth: int = 4) -> Any:
    """Replace the objects in a batch, such as graphs and data classes, with dicts of their attributes."""

    def open_object(leaf: Any) -> Any:
        if not depth or isinstance(leaf, (type, ModuleType)) or hasattr(leaf, "dtype"):
            return leaf
        if isinstance(leaf, (tuple, list)):
            return open_objects(tuple(leaf), depth - 1)
        if hasattr(leaf, "__array_interface__"):  # an image
            return np.asarray(leaf)
        slots = {name: getattr(leaf, name, None) for name in getattr(type(leaf), "__slots__", ())}
        attributes = getattr(leaf, "__dict__", slots)
        return open_objects(attributes, depth - 1) if attributes else leaf

    return map_leaves(open_object, value)


def map_leaves(function: Callable[[Any], Any], value: Any) -> Any:
    """Apply a function to the leaves of nested dicts, lists and tuples."""
    if isinstance(value, Mapping):
        return {key: map_leaves(function, item) for key, item in value.items()}
    if type(value) in (list, tuple):
        return type(value)(map_leaves(function, item) for item in value)
    return function(value)


def _is_dense_tensor(value: Any) -> bool:
    import torch

    return isinstance(value, torch.Tensor) and value.layout == torch.strided and not value.is_nested


def to_array(value: Any) -> Array | None:
    """Return a tensor as an array, or None for any other value."""
    if isinstance(value, np.ndarray):
        return value if value.dtype.kind in "biuf" else None
    if not _is_dense_tensor(value):
        return None
    array: Array = (value.float() if value.is_floating_point() else value).detach().cpu().numpy()
    return array
